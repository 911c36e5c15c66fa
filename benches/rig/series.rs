//! Measures all servers in alternating rounds, and prints medians, ranges and ratios to the floor.

use super::{Durability, Failure, Kind, machine};

/// One column of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unit {
    /// The heading.
    pub name: &'static str,
    /// The number of decimal places.
    pub digits: usize,
    /// Whether the ratio to the floor is shown. The floor must then be stable in this column.
    pub ratio: bool,
}

impl Unit {
    /// The payload throughput in 1e6 bytes per second.
    pub const MB_PER_S: Self = Self { name: "MB/s", digits: 0, ratio: false };
    /// User and system time of the server for 1e9 bytes of payload.
    pub const CPU_S_PER_GB: Self = Self { name: "CPU s/GB", digits: 2, ratio: true };
    /// CPU of everything but server and client, as a share of the machine.
    pub const OTHERS: Self = Self { name: "others' CPU %", digits: 0, ratio: false };
}

/// The factor by which the floor may vary within a series.
const FLOOR_MOVES_MAX: f64 = 1.3;
/// The number of attempts before an unstable series is reported as such.
const ATTEMPTS: usize = 2;

/// Whether the floor's measurements were stable.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Verdict {
    /// The floor was stable.
    Steady,
    /// The ratio of the floor's largest to its smallest value.
    Moved(f64),
}

#[derive(Debug)]
struct Row {
    name: String,
    durability: Option<Durability>,
    kind: Kind,
    columns: Vec<(Unit, Vec<f64>)>,
}

impl Row {
    fn has_units_of(&self, other: &Self) -> bool {
        self.columns.iter().map(|column| column.0).eq(other.columns.iter().map(|column| column.0))
    }
}

/// The measurements of one scenario.
#[derive(Debug, Default)]
pub struct Series(Vec<Row>);

/// The median, or the lower middle value for an even count.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(f64::NAN)
}

fn bounds(values: &[f64]) -> (f64, f64) {
    values.iter().fold((f64::INFINITY, f64::NEG_INFINITY), |(min, max), value| (min.min(*value), max.max(*value)))
}

impl Series {
    /// Measures and prints a series, and repeats it if the floor was unstable.
    pub fn take(mut rounds: impl FnMut(&mut Self) -> Result<(), Failure>) -> Result<(), Failure> {
        for attempt in 1..=ATTEMPTS {
            let mut series = Self::default();
            let before = machine::load_average();
            rounds(&mut series)?;
            series.print();
            println!("load average before and after: {before} / {}", machine::load_average());
            match series.verdict() {
                Verdict::Steady => break,
                Verdict::Moved(by) if attempt < ATTEMPTS => {
                    println!("the floor varied by a factor of {by:.2}; discarding this series and measuring again");
                }
                Verdict::Moved(by) => println!("UNSTEADY: the floor moved by a factor of {by:.2}; do not quote this"),
            }
        }
        println!();
        Ok(())
    }

    /// Records a measurement of the current round.
    pub fn add(&mut self, name: &str, durability: Option<Durability>, kind: Kind, unit: Unit, value: f64) {
        let same = |row: &Row| row.name == name && row.durability == durability && row.kind == kind;
        let place = self.0.iter().position(same).unwrap_or_else(|| {
            self.0.push(Row { name: name.to_owned(), durability, kind, columns: Vec::new() });
            self.0.len() - 1
        });
        let columns = &mut self.0[place].columns;
        match columns.iter_mut().find(|(known, _)| *known == unit) {
            Some((_, values)) => values.push(value),
            None => columns.push((unit, vec![value])),
        }
    }

    /// Prefers the floor with the row's durability.
    fn floor_of(&self, row: &Row) -> Option<&Row> {
        let floors = || self.0.iter().filter(|other| other.name == row.name && other.kind.is_floor());
        let floor = row.durability.map_or(Kind::Floor, Durability::floor);
        floors().find(|other| other.durability == row.durability && other.kind == floor).or_else(|| floors().next())
    }

    /// Whether every floor was stable.
    pub fn verdict(&self) -> Verdict {
        let floors = self.0.iter().filter(|row| row.kind.is_floor());
        let moves = floors.flat_map(|row| &row.columns).filter(|(unit, _)| unit.ratio).map(|(_, values)| {
            let (min, max) = bounds(values);
            max / min
        });
        let most = moves.fold(1.0, f64::max);
        if most > FLOOR_MOVES_MAX { Verdict::Moved(most) } else { Verdict::Steady }
    }

    /// Prints Markdown tables with each median, its range, and its ratio to the floor. Rows with the same units share a table.
    pub fn print(&self) {
        for (at, first) in self.0.iter().enumerate() {
            if !self.0[..at].iter().any(|row| row.has_units_of(first)) {
                self.print_table(first);
                println!();
            }
        }
    }

    fn print_table(&self, first: &Row) {
        let mut heads = vec!["scenario", "an ack survives", "server"];
        for (unit, _) in &first.columns {
            heads.push(unit.name);
            if unit.ratio {
                heads.push("× floor");
            }
        }
        println!("| {} |\n|{}", heads.join(" | "), " --- |".repeat(heads.len()));
        for row in self.0.iter().filter(|row| row.has_units_of(first)) {
            let durability = row.durability.map_or("–", Durability::name);
            let mut cells = vec![row.name.clone(), durability.to_owned(), row.kind.name().to_owned()];
            for (unit, values) in &row.columns {
                let ((min, max), digits) = (bounds(values), unit.digits);
                cells.push(format!("{:.digits$} ({min:.digits$}–{max:.digits$})", median(values)));
                if unit.ratio {
                    let floor = self.floor_of(row).and_then(|floor| floor.columns.iter().find(|(of, _)| of == unit));
                    let ratio = floor.map_or(f64::NAN, |(_, floor)| median(values) / median(floor));
                    cells.push(format!("{ratio:.2}"));
                }
            }
            println!("| {} |", cells.join(" | "));
        }
    }
}
