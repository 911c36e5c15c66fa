//! The values of the language, and what its operators do with them. `None` as a result means that the types do not fit.

use std::{borrow::Cow, cmp::Ordering};

use jiff::Timestamp;

use crate::{
    Type, bare_words, json,
    language::Arithmetic,
    short_number::ShortNumber,
    time::{self, Unit, Written},
};

/// The result of an expression.
#[derive(Debug, Clone, PartialEq)]
pub enum Value<'a> {
    /// No value, or an unknown one.
    Null,
    /// `TRUE` or `FALSE`.
    Boolean(bool),
    /// An integer.
    Integer(i64),
    /// A finite number.
    Double(f64),
    /// A JSON number as it was sent.
    Digits(&'a str),
    /// Text.
    Text(Cow<'a, str>),
    /// Bytes that are not UTF-8.
    Bytes(&'a [u8]),
    /// The JSON of an object or an array, or of a string that is not valid Unicode.
    Json(Cow<'a, str>),
    /// A time.
    Time(Timestamp),
}

/// The first double above all 64-bit integers.
const INTEGERS_END: f64 = 9_223_372_036_854_775_808.0;

impl<'a> Value<'a> {
    /// Takes valid JSON without surrounding white space.
    #[inline]
    pub fn from_json(text: &'a str) -> Self {
        match text.as_bytes().first() {
            Some(b'0'..=b'9') => Self::Digits(text),
            Some(b'"') => json::text(text).map_or(Self::Json(text.into()), Self::Text),
            Some(b'{' | b'[') => Self::Json(text.into()),
            Some(first @ (b't' | b'f')) => Self::Boolean(*first == b't'),
            _ if let Some(word) = bare_words::meaning(text) => Self::Text(word.into()),
            Some(b'n') | None => Self::Null,
            Some(_) => Self::Digits(text),
        }
    }

    /// Takes a key or a header.
    #[inline]
    pub fn from_bytes(bytes: Option<&'a [u8]>) -> Self {
        bytes.map_or(Self::Null, |bytes| {
            str::from_utf8(bytes).map_or(Self::Bytes(bytes), |text| Self::Text(text.into()))
        })
    }

    /// Takes milliseconds since 1970. Returns `None` beyond the years 0 to 9999, which RFC 3339 cannot write.
    pub fn from_ms(ms: i64) -> Option<Self> {
        Self::from_nanoseconds(i128::from(ms) * 1_000_000)
    }

    /// Takes nanoseconds since 1970, within the same years. [`Self::Time`] cannot hold the last day of 9999, which
    /// databases use for "never", so that becomes RFC 3339 text.
    pub fn from_nanoseconds(count: i128) -> Option<Self> {
        const YEAR_0: i128 = -62_167_219_200_000_000_000;
        match count {
            ..YEAR_0 => None,
            _ if count <= Timestamp::MAX.as_nanosecond() => Timestamp::from_nanosecond(count).ok().map(Self::Time),
            _ => Some(Self::Text(
                format!("{:.*}Z", fraction_digits(count).into(), Written::from_nanoseconds(count)?.local).into(),
            )),
        }
    }

    pub(crate) fn from_double(number: f64) -> Self {
        if number.is_finite() { Self::Double(number) } else { Self::Null }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the number that a device has put in quotes.
    #[doc(hidden)]
    pub fn unquoted(&self) -> Option<Value<'_>> {
        let Self::Text(text) = self else { return None };
        Some(Value::Digits(text.trim())).filter(|digits| json::is_number(text.trim()) && digits.number().is_some())
    }

    /// Returns an integer or a double. A time counts as its milliseconds.
    #[inline]
    pub(crate) fn number(&self) -> Option<Value<'static>> {
        match self {
            Self::Integer(number) => Some(Value::Integer(*number)),
            Self::Double(number) => Some(Value::Double(*number)),
            Self::Time(time) => Some(Value::Integer(time.as_millisecond())),
            Self::Digits(digits) => parse_number(digits),
            _ => None,
        }
    }

    /// Returns the number if it is whole and has 64 bits.
    pub fn integer(&self) -> Option<i64> {
        match self.number()? {
            Value::Integer(number) => Some(number),
            Value::Double(number) if number.fract() == 0.0 && number.abs() < INTEGERS_END => {
                self.exact_double().map(|number| number as i64)
            }
            _ => None,
        }
    }

    /// Returns the number if a double loses none of its digits.
    pub fn exact_double(&self) -> Option<f64> {
        match (self, self.number()?) {
            (_, Value::Integer(whole)) => Some(whole as f64).filter(|number| *number as i128 == i128::from(whole)),
            (Self::Digits(digits), Value::Double(number)) => keeps_digits(digits, number).then_some(number),
            (_, Value::Double(number)) => Some(number),
            _ => None,
        }
    }

    /// Returns NaN or an infinity. JSON has these only as text.
    pub fn not_finite(&self) -> Option<f64> {
        let Self::Text(text) = self else { return None };
        text.ends_with(char::is_alphabetic).then(|| text.parse().ok())?
    }

    pub(crate) fn double(&self) -> Option<f64> {
        match self.number()? {
            Value::Integer(number) => Some(number as f64),
            Value::Double(number) => Some(number),
            _ => None,
        }
    }

    /// Returns a time, or text that spells one.
    pub fn time(&self) -> Option<Timestamp> {
        if let Value::Time(time) = Value::from_nanoseconds(self.nanoseconds()?)? { Some(time) } else { None }
    }

    /// Returns the nanoseconds since 1970 of a time, or of text that spells one.
    pub fn nanoseconds(&self) -> Option<i128> {
        match self {
            Self::Time(time) => Some(time.as_nanosecond()),
            Self::Text(text) => Written::parse(text).map(Written::nanoseconds),
            _ => None,
        }
    }

    /// Like [`Self::nanoseconds`], and also reads a number. Without `unit`, its size tells what it counts.
    pub(crate) fn nanoseconds_in(&self, unit: Option<Unit>) -> Option<i128> {
        match self {
            Self::Integer(_) | Self::Double(_) | Self::Digits(_) => {
                unit.unwrap_or(Unit::of(self.double()?)).read(&self.clone().into_text())
            }
            _ => self.nanoseconds(),
        }
    }

    /// Returns the milliseconds of what [`Self::to_time`] gives without a spelling. The usual forms take a shortcut.
    #[inline]
    pub(crate) fn time_ms(&self) -> Option<i64> {
        let usual = match self {
            Self::Digits(digits) => ShortNumber::parse(digits.as_bytes()).and_then(ShortNumber::recent_time_ms),
            Self::Text(text) if is_date(text.as_bytes()) => {
                Written::parse(text).filter(|time| (1..9999).contains(&time.local.year())).map(Written::milliseconds)
            }
            _ => None,
        };
        usual.or_else(|| Some(self.to_time("")?.nanoseconds()?.div_euclid(1_000_000) as i64))
    }

    /// Converts to a time. `spelling` is the name of a unit, a format of `strptime`, or empty.
    pub(crate) fn to_time(&self, spelling: &str) -> Option<Value<'static>> {
        let unit = Unit::named(spelling);
        if spelling.is_empty() {
            let text = self.clone().into_text();
            // As milliseconds, dates without separators would lie in the years 1970, 1976 or 2612.
            let digits = text.trim();
            let is_date = matches!((digits.len(), self), (12 | 14, _) | (8, Self::Text(_)))
                && digits.starts_with("20")
                && digits.bytes().all(|byte| byte.is_ascii_digit());
            if let Some(date) =
                is_date.then(|| Written::with_format("%Y%m%d%H%M%S", &format!("{digits:0<14}"))).flatten()
            {
                return Value::from_nanoseconds(date.nanoseconds());
            } else if digits.parse().is_ok_and(|number: f64| number < 1e8 && number.fract() != 0.0) {
                // Such a number counts days or seconds since some start, and needs its unit.
                return None;
            }
        }
        Value::from_nanoseconds(match self {
            _ if spelling.contains('%') => Written::with_format(spelling, &self.clone().into_text())?.nanoseconds(),
            Self::Text(text) if parse_number(text.trim()).is_some() => {
                Value::Digits(text.trim()).nanoseconds_in(unit)?
            }
            _ => self.nanoseconds_in(unit)?,
        })
    }

    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) | Self::Json(text) => Some(text.as_bytes()),
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Whether two texts spell numbers whose order is not `order`.
    pub(crate) fn is_misordered(&self, other: &Value<'_>, order: Ordering) -> bool {
        self.unquoted().and_then(|one| one.compare(&other.unquoted()?)).is_some_and(|numeric| numeric != order)
    }

    /// Compares two values that are not null. JSON has times only as text, whose order depends on zones and fractions,
    /// so two texts that spell times compare as times.
    pub(crate) fn compare(&self, other: &Value<'_>) -> Option<Ordering> {
        if let Some((one, two)) = self.bytes().zip(other.bytes()) {
            let times = (is_date(one) && is_date(two)).then(|| self.nanoseconds().zip(other.nanoseconds())).flatten();
            return Some(times.map_or_else(|| one.cmp(two), |(one, two)| one.cmp(&two)));
        }
        if let (Self::Digits(one), Value::Digits(two)) = (self, other)
            && let (Ok(one), Ok(two)) = (one.parse::<i128>(), two.parse())
        {
            return Some(one.cmp(&two));
        }
        match (self, other) {
            (Self::Boolean(one), Value::Boolean(other)) => Some(one.cmp(other)),
            (Self::Time(_), _) | (_, Value::Time(_)) => {
                Some(self.nanoseconds_in(None)?.cmp(&other.nanoseconds_in(None)?))
            }
            _ => match (self.number()?, other.number()?) {
                (Value::Integer(one), Value::Integer(other)) => Some(one.cmp(&other)),
                (Value::Integer(one), Value::Double(other)) => compare_exactly(one, other),
                (Value::Double(one), Value::Integer(other)) => compare_exactly(other, one).map(Ordering::reverse),
                (one, other) => one.double()?.partial_cmp(&other.double()?),
            },
        }
    }

    /// Computes with two values that are not null. An integer that overflows becomes a double.
    pub(crate) fn compute(&self, operator: Arithmetic, other: &Value<'_>) -> Option<Value<'static>> {
        let (one, two) = (self.number()?, other.number()?);
        let whole = match (&one, &two) {
            (Value::Integer(one), Value::Integer(two)) => match operator {
                Arithmetic::Add => one.checked_add(*two),
                Arithmetic::Subtract => one.checked_sub(*two),
                Arithmetic::Multiply => one.checked_mul(*two),
                Arithmetic::Remainder => (*two != 0).then(|| one.wrapping_rem(*two)),
                Arithmetic::Divide => None,
            },
            // A remainder depends on the last digits, which the double of a large id has lost.
            (Value::Double(large), _) if operator == Arithmetic::Remainder && large.abs() >= INTEGERS_END => {
                self.exact_double()?;
                None
            }
            _ => None,
        };
        let (one, two) = (one.double()?, two.double()?);
        let result = whole.map(Value::Integer).unwrap_or_else(|| {
            Value::from_double(match operator {
                Arithmetic::Add => one + two,
                Arithmetic::Subtract => one - two,
                Arithmetic::Multiply => one * two,
                Arithmetic::Divide => one / two,
                Arithmetic::Remainder => one % two,
            })
        });
        match operator.gives_time(matches!(self, Self::Time(_)), matches!(other, Value::Time(_))) {
            true => Value::from_ms(result.double()?.round() as i64),
            false => Some(result),
        }
    }

    /// Converts a value that is not null, unless that would lose something.
    pub(crate) fn cast(self, to: Type) -> Option<Self> {
        let spelled = match &self {
            Self::Text(text) if to != Type::Text => spelled(text.trim()),
            Self::Boolean(truth) => Some(Value::Integer(i64::from(*truth))),
            _ => None,
        };
        let number = spelled.as_ref().unwrap_or(&self);
        match to {
            Type::Integer => number.integer().map(Self::Integer),
            Type::Double if self.not_finite().is_some() => Some(self),
            Type::Double => number.exact_double().map(Self::Double),
            Type::Boolean => number.integer().filter(|bit| matches!(bit, 0 | 1)).map(|bit| Self::Boolean(bit == 1)),
            Type::Time => self.to_time(""),
            _ => Some(Self::Text(self.into_text())),
        }
    }

    /// Returns the text that a person would look for. JSON loses its escapes, and bytes that are not UTF-8 count as Latin-1.
    pub(crate) fn into_plain_text(self) -> Cow<'a, str> {
        match self {
            Self::Bytes(bytes) => {
                let chunks = bytes.utf8_chunks();
                chunks
                    .flat_map(|one| one.valid().chars().chain(one.invalid().iter().map(|byte| char::from(*byte))))
                    .collect()
            }
            Self::Json(text) if text.contains('\\') => json::unescaped(&text).into(),
            other => other.into_text(),
        }
    }

    /// Returns text as it is, and other values as they are written in JSON, without quotes.
    pub fn into_text(self) -> Cow<'a, str> {
        let mut out = Vec::new();
        match self {
            Self::Json(text) if let Cow::Owned(valid) = bare_words::quoted(&text) => return valid.into(),
            Self::Text(text) | Self::Json(text) => return text,
            Self::Digits(digits) => return digits.into(),
            Self::Bytes(bytes) => return json::readable(bytes),
            Self::Time(time) => Self::write_time(&mut out, time),
            other => other.write_json(&mut out),
        }
        String::from_utf8(out).unwrap_or_default().into()
    }

    /// Writes the value as JSON on one line. A time becomes RFC 3339 text.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend_from_slice(b"null"),
            Self::Boolean(truth) => out.extend_from_slice(if *truth { b"true" } else { b"false" }),
            Self::Integer(number) => json::write_number(out, number),
            Self::Double(number) => json::write_number(out, number),
            Self::Digits(digits) => out.extend_from_slice(digits.as_bytes()),
            Self::Text(text) => json::write_text(out, text),
            Self::Bytes(bytes) => out.extend_from_slice(json::readable(bytes).as_bytes()),
            // Valid JSON has line breaks only between its tokens.
            Self::Json(text) => {
                out.extend(bare_words::quoted(text).bytes().filter(|byte| !matches!(byte, b'\n' | b'\r')));
            }
            Self::Time(time) => {
                out.push(b'"');
                Self::write_time(out, *time);
                out.push(b'"');
            }
        }
    }

    /// Writes a time as RFC 3339 with milliseconds, or with more digits if it has them.
    pub fn write_time(out: &mut Vec<u8>, time: Timestamp) {
        time::write(out, time, fraction_digits(time.subsec_nanosecond().into()));
    }
}

pub(crate) fn fraction_digits(nanoseconds: i128) -> u8 {
    [(1_000_000, 3), (1000, 6)].into_iter().find(|(unit, _)| nanoseconds % unit == 0).map_or(9, |(_, digits)| digits)
}

/// Parses digits as an integer if they are one, and otherwise as a finite double.
#[inline]
pub(crate) fn parse_number(digits: &str) -> Option<Value<'static>> {
    let double = || digits.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Double);
    ShortNumber::parse(digits.as_bytes())
        .map(ShortNumber::value)
        .or_else(|| digits.parse().ok().map(Value::Integer))
        .or_else(double)
}

/// Reads text that spells a number or a truth value.
fn spelled(text: &str) -> Option<Value<'_>> {
    let truth = ["false", "true"].iter().position(|word| word.eq_ignore_ascii_case(text));
    truth.map(|bit| Value::Integer(bit as i64)).or_else(|| parse_number(text).map(|_| Value::Digits(text)))
}

/// Whether the digits can be written again from the double that they were parsed into.
fn keeps_digits(digits: &str, number: f64) -> bool {
    /// A double keeps every decimal number with this many digits.
    const SAFE_DIGITS: usize = 15;
    if digits.len() <= SAFE_DIGITS && number.is_normal() {
        return true;
    }
    let mut shortest = Vec::with_capacity(24);
    json::write_number(&mut shortest, number);
    if shortest == digits.as_bytes() && digits.contains('.') {
        return true;
    }
    let significant = |text: &str| {
        let all: String = text.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit).collect();
        all.trim_matches('0').to_owned()
    };
    let sent = significant(digits);
    if !digits.contains(['.', 'e', 'E']) {
        return significant(&format!("{number:.0}")) == sent;
    }
    // Programs print either the fewest digits that identify a double, or a fixed number of them.
    let fixed = sent.len().saturating_sub(1).min(800);
    significant(&format!("{number:e}")) == sent || significant(&format!("{number:.fixed$e}")) == sent
}

/// Converting the integer to a double would round it.
fn compare_exactly(integer: i64, double: f64) -> Option<Ordering> {
    if integer.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS {
        return (integer as f64).partial_cmp(&double);
    }
    Some(i128::from(integer).cmp(&(double as i128)).then(0.0.partial_cmp(&double.fract())?))
}

/// Two such texts are compared as times.
pub(crate) fn is_date(text: &[u8]) -> bool {
    matches!(text, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_double_takes_only_numbers_that_it_can_give_back() {
        let exact = ["21.50", "0", "-0.0", "1e308", "9007199254740992", "0.10000000000000001", "21.299999237060547"];
        for digits in exact.into_iter().chain(["18446744073709551616", "5e-324", "1.5000000000000000000000"]) {
            assert_eq!(Value::Digits(digits).exact_double(), digits.parse().ok(), "{digits}");
        }
        let rounded = ["9007199254740993", "9223372036854775807", "18446744073709551615", "1e400", "1e-400"];
        for digits in rounded.into_iter().chain(["0.12345678901234567890123", "1795428000.123456789"]) {
            assert_eq!(Value::Digits(digits).exact_double(), None, "{digits}");
        }
    }

    proptest::proptest! {
        #[test]
        fn the_shortcuts_give_what_the_long_way_gives(digits in r"-?[0-9]{1,15}(\.[0-9]{0,9})?", seconds in 0..1_i64 << 34) {
            let long = digits.parse().map_or_else(|_| Value::Double(digits.parse().unwrap()), Value::Integer);
            assert_eq!(parse_number(&digits), Some(long));
            let date = Value::Text(format!("{}+02:00", &time::format(seconds * 997)[..23]).into());
            for value in [Value::Digits(&digits), Value::Digits(&seconds.to_string()), date] {
                let long = value.to_time("").and_then(|time| time.nanoseconds());
                assert_eq!(value.time_ms(), long.map(|count| count.div_euclid(1_000_000) as i64), "{value:?}");
            }
        }
    }

    #[test]
    fn a_rounded_id_has_no_remainder() {
        let remainder = |digits| Value::Digits(digits).compute(Arithmetic::Remainder, &Value::Integer(2));
        assert_eq!(remainder("18446744073709551615"), None);
        assert_eq!(remainder("18446744073709551616"), Some(Value::Double(0.0)));
    }

    #[test]
    fn an_integer_is_never_rounded() {
        for (digits, integer) in [("21.0", Some(21)), ("2e3", Some(2000)), ("21.5", None), ("9007199254740993.0", None)]
        {
            assert_eq!(Value::Digits(digits).integer(), integer, "{digits}");
        }
    }
}
