//! Decides the decimal mark and which columns have numbers, and writes a cell as JSON.

use tidemark_query::json;

use super::{CsvError, CsvOptions, layout::Layout};

/// More digits make an id, which readers of JSON would round.
const INTEGER_DIGITS_MAX: usize = 15;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CellKind {
    Text,
    Boolean,
    /// Numbers, of which the sample has only whole ones. A later `007` stays text.
    Integer,
    /// Numbers that may have a plus sign and leading zeros.
    Decimal,
    /// Such numbers with marks between their thousands.
    Grouped,
}

/// Whether a cell says that there is no reading.
pub(super) fn is_missing(cell: &str) -> bool {
    ["", "na", "n/a", "#n/a", "nan", "null", "none", "-", "--", "---"]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(cell))
}

fn other_mark(mark: u8) -> u8 {
    if mark == b'.' { b',' } else { b'.' }
}

/// The parts of a number.
struct Number<'a> {
    sign: &'a str,
    whole: &'a str,
    fraction: Option<&'a str>,
    exponent: Option<&'a str>,
    is_grouped: bool,
}

impl<'a> Number<'a> {
    fn parse(cell: &'a str, mark: u8) -> Option<Self> {
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let (sign, rest) = cell.split_at(usize::from(cell.starts_with(['+', '-'])));
        let (rest, exponent) =
            rest.split_once(['e', 'E']).map_or((rest, None), |(rest, exponent)| (rest, Some(exponent)));
        let (whole, fraction) =
            rest.split_once(char::from(mark)).map_or((rest, None), |(whole, rest)| (whole, Some(rest)));
        let mut groups = whole.split(char::from(other_mark(mark)));
        let (first, is_grouped) = (groups.next()?, !is_digits(whole));
        let has_groups = (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && groups.all(|group| group.len() == 3 && is_digits(group));
        let is_exponent = |text: &str| {
            text.strip_prefix(['+', '-']).unwrap_or(text).parse::<u8>().is_ok()
                && !text.get(1..).unwrap_or("").contains('+')
        };
        let is_valid = is_digits(first)
            && (!is_grouped || has_groups)
            && fraction.is_none_or(is_digits)
            && exponent.is_none_or(is_exponent);
        let has_digit = !whole.is_empty() || fraction.is_some_and(|fraction| !fraction.is_empty());
        (is_valid && has_digit).then_some(Self { sign, whole, fraction, exponent, is_grouped })
    }

    /// Whether it is more likely a code than a quantity, as `007`, `+4930123` and `12E4` are.
    fn is_like_id(&self) -> bool {
        let has_unsigned_exponent = self.exponent.is_some_and(|exponent| !exponent.starts_with(['+', '-']));
        let is_padded = self.whole.len() > 1 && self.whole.starts_with('0');
        self.fraction.is_none()
            && (is_padded || self.sign == "+" || has_unsigned_exponent || self.whole.len() > INTEGER_DIGITS_MAX)
    }

    fn write(&self, out: &mut Vec<u8>) {
        let whole = self.whole.trim_start_matches('0');
        out.extend((self.sign == "-").then_some(b'-').into_iter().chain(whole.is_empty().then_some(b'0')));
        out.extend(whole.bytes().filter(u8::is_ascii_digit));
        for (mark, digits) in [(b'.', self.fraction), (b'e', self.exponent)] {
            out.extend(
                digits
                    .filter(|digits| !digits.is_empty())
                    .into_iter()
                    .flat_map(|digits| [mark].into_iter().chain(digits.bytes())),
            );
        }
    }
}

/// Returns the decimal mark, or `None` if no number in the sample has one. `columns` are those that may have numbers.
pub(super) fn decimal_mark(layout: &Layout, columns: &[usize], options: &CsvOptions) -> Result<Option<u8>, CsvError> {
    // The first cell that only a point explains, the first that only a comma does, and the first like 1,234.
    let (mut point, mut comma, mut either) = (None, None, None);
    for column in columns {
        let cells = layout.sample.iter().map(|row| row.cell(*column)).filter(|cell| !is_missing(cell));
        let read: Vec<_> = cells.map(|cell| (cell, b".,".map(|mark| Number::parse(cell, mark)))).collect();
        if 2 * read.iter().filter(|(_, numbers)| numbers.iter().any(Option::is_some)).count() < read.len() {
            continue;
        }
        for (cell, numbers) in read {
            match numbers {
                [Some(number), None] if number.fraction.is_some() => point = point.or(Some(cell)),
                [None, Some(number)] if number.fraction.is_some() => comma = comma.or(Some(cell)),
                [Some(_), Some(_)] if cell.contains(['.', ',']) => either = either.or(Some(cell)),
                _ => {}
            }
        }
    }
    let unclear = |cause: String| Err(options.unclear(cause, "decimal", "point or comma"));
    match (point, comma, either) {
        _ if options.decimal.is_some() => Ok(options.decimal),
        (Some(point), Some(comma), _) => {
            unclear(format!("the numbers {point} and {comma} have different decimal marks"))
        }
        (Some(_), None, _) => Ok(Some(b'.')),
        (None, Some(_), _) => Ok(Some(b',')),
        (None, None, Some(cell)) if cell.contains('.') && layout.separator != b';' => Ok(Some(b'.')),
        (None, None, Some(cell)) => {
            unclear(format!("the mark in {cell} may stand before decimals or between thousands"))
        }
        (None, None, None) => Ok((layout.separator == b',').then_some(b'.')),
    }
}

impl CellKind {
    /// Chooses by the cells of the sample.
    pub fn of<'a>(cells: impl Iterator<Item = &'a str>, mark: Option<u8>) -> Self {
        let cells: Vec<_> = cells.filter(|cell| !is_missing(cell)).collect();
        let numbers: Vec<_> = cells.iter().filter_map(|cell| Number::parse(cell, mark.unwrap_or(b'.'))).collect();
        // An IP address also has groups of three digits.
        let is_address = |number: &Number<'_>| number.fraction.is_none() && number.whole.matches('.').count() == 3;
        match numbers.iter().any(|number| number.fraction.is_some()) {
            _ if !cells.is_empty() && cells.iter().all(|cell| truth(cell).is_some()) => Self::Boolean,
            _ if 2 * numbers.len() < cells.len() || numbers.iter().any(is_address) => Self::Text,
            false if numbers.iter().any(Number::is_like_id) => Self::Text,
            _ if numbers.iter().any(|number| number.is_grouped) => Self::Grouped,
            true => Self::Decimal,
            false => Self::Integer,
        }
    }

    /// Writes a cell. One that does not have the kind of its column stays text, and then the result is false.
    pub fn write(self, out: &mut Vec<u8>, cell: &str, mark: Option<u8>) -> bool {
        let trimmed = cell.trim();
        match (self, self.number(trimmed, mark), truth(trimmed).filter(|_| self == Self::Boolean)) {
            _ if trimmed.is_empty() => out.extend_from_slice(b"null"),
            (_, Some(number), _) => number.write(out),
            (_, _, Some(truth)) => out.extend_from_slice(truth.as_bytes()),
            _ => {
                json::write_text(out, cell);
                return self == Self::Text;
            }
        }
        true
    }

    fn number(self, cell: &str, mark: Option<u8>) -> Option<Number<'_>> {
        let number = match mark {
            _ if matches!(self, Self::Text | Self::Boolean) => None,
            Some(mark) => Number::parse(cell, mark),
            None => match b".,".map(|mark| Number::parse(cell, mark)) {
                [Some(_), Some(_)] if cell.contains(['.', ',']) => None,
                [point, comma] => point.or(comma),
            },
        };
        number.filter(|number| {
            (self == Self::Grouped || !number.is_grouped) && (self != Self::Integer || !number.is_like_id())
        })
    }
}

fn truth(cell: &str) -> Option<&'static str> {
    ["true", "false"].into_iter().find(|word| word.eq_ignore_ascii_case(cell))
}
