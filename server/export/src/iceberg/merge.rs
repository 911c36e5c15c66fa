//! Replaces the small files of a day by a larger one, and small manifests likewise.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use tidemark_table::days::{Day, DayFile, DayWriter};
use tokio::time::Instant;

use super::{
    Table,
    snapshot::{Change, DAY_MS, ENTRIES_MAX},
};
use crate::failure::Failure;

/// A day that still gets rows is merged when it has this many small files.
const FILES_MIN: usize = 12;
/// A day is finished when it is over and has got no rows for this many intervals.
const QUIET_INTERVALS: u32 = 12;
/// The manifests that are less than half full are merged when there are this many.
const MANIFESTS_MIN: usize = 24;
/// One step reads no more files.
const INPUTS_MAX: usize = 1000;
/// The most files that are downloaded at once, if they are tiny.
const DOWNLOADS_MAX: usize = 8;
/// A day that could not be merged is tried again after this long at the earliest.
const REST_MIN: Duration = Duration::from_secs(10);

/// A file of less than half the full size.
#[derive(Debug, Clone)]
struct Small {
    url: String,
    day: Day,
    bytes: usize,
    /// The version that has added it.
    version: i64,
}

#[derive(Debug, Default)]
pub struct Merger {
    /// The small files in each manifest. The others take no memory.
    small: BTreeMap<String, Vec<Small>>,
    /// The version of each day's newest small file, and since when it is that.
    changes: BTreeMap<Day, (i64, Instant)>,
    /// Why days could not be merged, and when they were last tried.
    failed: BTreeMap<Day, (String, Instant)>,
}

impl Merger {
    /// Returns why a day cannot be merged, if there is one.
    pub fn failure(&self) -> Option<&str> {
        self.failed.values().next().map(|(cause, _)| cause.as_str())
    }

    /// Commits one snapshot if anything is worth merging, and returns whether it has found something.
    pub async fn step(&mut self, table: &mut Table) -> Result<bool, Failure> {
        self.survey(table).await?;
        let plans = self.plan(table);
        let mut change = Change::default();
        for (day, inputs) in &plans {
            match merge(table, inputs).await {
                Ok(file) => {
                    self.failed.remove(day);
                    change.added.push(table.store_file(*day, file).await?);
                    change.removed.extend(inputs.iter().map(|input| input.url.clone()));
                }
                Err(failure) if failure.is_temporary() => return Err(failure),
                Err(failure) => drop(self.failed.insert(*day, (failure.in_one_line(), Instant::now()))),
            }
        }
        let touched =
            self.small.iter().filter(|(_, files)| files.iter().any(|file| change.removed.contains(&file.url)));
        change.rewritten = touched.map(|(url, _)| url.clone()).collect();
        let thin = table.manifests.iter().filter(|manifest| manifest.files() < ENTRIES_MAX / 2);
        let thin: BTreeSet<_> = thin.map(|manifest| manifest.manifest_path.clone()).collect();
        if thin.len() >= MANIFESTS_MIN {
            change.rewritten.extend(thin);
        }
        if change.is_empty() {
            return Ok(!plans.is_empty());
        }
        let merged: Vec<_> = change.added.iter().map(|file| file.day()).collect();
        table.commit(table.state.clone(), change).await?;
        // A merge does not make a day look as if it had got rows.
        for day in merged {
            self.changes.entry(day).and_modify(|(version, _)| *version = table.version as i64);
        }
        Ok(true)
    }

    /// Reads the manifests that are new.
    async fn survey(&mut self, table: &Table) -> Result<(), Failure> {
        let current: BTreeSet<_> = table.manifests.iter().map(|manifest| &manifest.manifest_path).collect();
        self.small.retain(|url, _| current.contains(url));
        for manifest in &table.manifests {
            if self.small.contains_key(&manifest.manifest_path) {
                continue;
            }
            let files = manifest.read(&table.objects).await?.into_iter().map(|entry| Small {
                day: entry.data_file.day(),
                bytes: entry.data_file.file_size_in_bytes as usize,
                version: entry.sequence_number.unwrap_or(0),
                url: entry.data_file.file_path,
            });
            let mut small: Vec<_> = files.filter(|file| file.bytes < table.terms.file_bytes / 2).collect();
            small.shrink_to_fit();
            self.small.insert(manifest.manifest_path.clone(), small);
        }
        Ok(())
    }

    /// Returns the files that this step merges, each day's in the order of their rows.
    fn plan(&mut self, table: &Table) -> Vec<(Day, Vec<Small>)> {
        let mut days = BTreeMap::<Day, Vec<&Small>>::new();
        self.small.values().flatten().for_each(|file| days.entry(file.day).or_default().push(file));
        days.retain(|_, files| files.len() > 1);
        self.changes.retain(|day, _| days.contains_key(day));
        self.failed.retain(|day, _| days.contains_key(day));
        let quiet = table.terms.interval * QUIET_INTERVALS;
        let today = table.terms.environment.now_ms().div_euclid(DAY_MS);
        let mut plans = Vec::new();
        let mut bytes_left = table.terms.file_bytes;
        let mut inputs_left = INPUTS_MAX;
        for (day, files) in days {
            let newest = files.iter().map(|file| file.version).max().unwrap_or(0);
            let change = self.changes.entry(day).or_insert((newest, Instant::now()));
            if change.0 < newest {
                *change = (newest, Instant::now());
            }
            let is_finished = day.is_none_or(|day| i64::from(day) < today) && change.1.elapsed() >= quiet;
            let is_resting = self.failed.get(&day).is_some_and(|(_, tried)| tried.elapsed() < quiet.max(REST_MIN));
            let sizes: Vec<_> = files.iter().map(|file| file.bytes).collect();
            let mut inputs: Vec<_> = choose(&sizes, table.terms.file_bytes, is_finished)
                .into_iter()
                .map(|index| files[index].clone())
                .collect();
            let bytes: usize = inputs.iter().map(|file| file.bytes).sum();
            if !is_resting && !inputs.is_empty() && bytes <= bytes_left && inputs.len() <= inputs_left {
                bytes_left -= bytes;
                inputs_left -= inputs.len();
                inputs.sort_by_key(|file| file.version);
                plans.push((day, inputs));
            }
        }
        plans
    }
}

/// Returns the positions of the files to merge, or none. While a day grows, a file is merged only with others that are
/// together as large, so that each row is written only a few times.
fn choose(sizes: &[usize], bytes_max: usize, is_finished: bool) -> Vec<usize> {
    if !is_finished && sizes.len() < FILES_MIN {
        return Vec::new();
    }
    let mut order: Vec<_> = (0..sizes.len()).collect();
    order.sort_by_key(|index| sizes[*index]);
    let mut total = 0;
    let mut count = 0;
    for (taken, size) in (1..=INPUTS_MAX).zip(order.iter().map(|index| sizes[*index])) {
        if total + size > bytes_max {
            break;
        } else if taken > 1 && (is_finished || size <= total) {
            count = taken;
        }
        total += size;
    }
    order.truncate(count);
    order
}

async fn merge(table: &Table, inputs: &[Small]) -> Result<DayFile, Failure> {
    let bytes: usize = inputs.iter().map(|file| file.bytes).sum();
    let mut writer = DayWriter::new(&table.state.schema, bytes + bytes / 8);
    let at_once = if bytes <= table.terms.file_bytes / 4 { DOWNLOADS_MAX } else { 1 };
    let downloads: Vec<_> = inputs.iter().map(|input| table.objects.read(&input.url)).collect();
    let mut files = stream::iter(downloads).buffered(at_once);
    while let Some(file) = files.next().await {
        writer.append(file?).await?;
    }
    Ok(writer.finish().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_rounds_keeps_few_files_and_writes_each_row_a_few_times() {
        let mut sizes = Vec::new();
        let mut written = 0;
        for round in 0..288 {
            sizes.push(1000 + round % 7);
            let mut chosen = choose(&sizes, 1 << 30, false);
            chosen.sort_unstable();
            let merged: usize = chosen.iter().rev().map(|index| sizes.remove(*index)).sum();
            sizes.extend((merged > 0).then_some(merged));
            written += merged;
            assert!(sizes.len() < FILES_MIN, "{sizes:?}");
        }
        assert!(written < 6 * 288_000, "{written}");
        assert_eq!(choose(&sizes, 1 << 30, true).len(), sizes.len());
    }

    #[test]
    fn a_merge_stays_within_the_full_size() {
        assert_eq!(choose(&[40, 10, 45, 30], 100, true), [1, 3, 0]);
        assert_eq!(choose(&[40], 100, true), [0; 0]);
    }
}
