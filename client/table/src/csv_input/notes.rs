//! Counts the lines and cells that did not simply become records.

use std::collections::BTreeMap;

use super::CsvOptions;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remark {
    Header,
    MaybeHeader,
    Title,
    Totals,
    MaybeTotals,
    Short,
    MaybeCut,
    Missing,
    Stray,
}

/// How often each remark was made, and on which line first.
#[derive(Debug, Clone, Default)]
pub(super) struct Notes(BTreeMap<Remark, (u64, u64)>);

impl Notes {
    pub fn add(&mut self, remark: Remark, line: u64) {
        self.0.entry(remark).or_insert((0, line)).0 += 1;
    }

    pub fn has(&self, remark: Remark) -> bool {
        self.0.contains_key(&remark)
    }

    pub fn sentences(&self, options: &CsvOptions) -> Vec<String> {
        let sentence = |(remark, (count, line)): (&Remark, &(u64, u64))| {
            let counted = |what| format!("{what}: {count}, the first on line {line}");
            match remark {
                Remark::Header => format!(
                    "{}; set {} to data if they are none",
                    counted("later headers with other columns were applied to the rows below them"),
                    options.spell("later_headers")
                ),
                Remark::MaybeHeader => counted(
                    "rows that may be headers with other names were stored as data, and the rows below them kept the old names",
                ),
                Remark::MaybeTotals => {
                    format!("line {line} looks like a row of totals, but was stored because data follows it")
                }
                Remark::Title => counted("repeats of the lines above the data were skipped"),
                Remark::Totals => format!(
                    "{}; set {} to keep if they are data",
                    counted("rows of totals were skipped"),
                    options.spell("totals")
                ),
                Remark::Short => counted("rows with fewer cells than their header got null for the rest"),
                Remark::MaybeCut => format!(
                    "line {line} may be cut, because it has no line end and its last cell is shorter than all before it"
                ),
                Remark::Missing => counted("markers for missing values became null"),
                Remark::Stray => counted("cells that do not have the type of their column stayed text"),
            }
        };
        self.0.iter().map(sentence).collect()
    }
}
