//! Converts Influx's line protocol to one JSON object for each line.
//!
//! ```text
//! oven,hall=north t=221.5,cycles=12i,open=false 1798400000000000000
//! {"measurement":"oven","tags":{"hall":"north"},"fields":{"t":221.5,"cycles":12,"open":false},"time":"2026-12-27T19:33:20.000Z"}
//! ```

use std::collections::BTreeMap;

use super::values::{self, Decoded};
use crate::{json, time::Unit};

const UNFIT: &str = "the data is not Influx's line protocol";

/// A line without a time gets `now_ms`, the timestamp of its record.
pub(super) fn to_json(data: &[u8], now_ms: i64) -> Result<Decoded, String> {
    let text = str::from_utf8(values::bounded(data)?).or(Err(UNFIT))?;
    let mut rest = text.trim_start_matches('\u{feff}').trim_end_matches('\0').trim();
    let mut out = Decoded::default();
    while !rest.is_empty() {
        let mut line = Line(rest);
        let length = out.json.len();
        out.json.extend((length > 0).then_some(b'\n'));
        if line.write(&mut out, now_ms).is_some() {
            out.has_lines = length > 0;
            rest = line.0.trim_start();
            continue;
        }
        out.json.truncate(length);
        let (skipped, after) = rest.split_once('\n').unwrap_or((rest, ""));
        if !skipped.starts_with('#') {
            out.lack.get_or_insert_with(|| format!("the line {:.60?} is not Influx's line protocol", skipped.trim()));
        }
        rest = after.trim_start();
    }
    if out.json.is_empty() { Err(UNFIT.to_owned()) } else { Ok(out) }
}

/// The text from the current place in a line on.
struct Line<'a>(&'a str);

impl Line<'_> {
    fn write(&mut self, out: &mut Decoded, now_ms: i64) -> Option<()> {
        let measurement = self.name(", ").filter(|name| !name.starts_with('#'))?;
        out.json.push(b'{');
        out.name("measurement").ok()?.write(&measurement).ok()?;
        // The order of the tags does not tell series apart.
        let mut tags = BTreeMap::new();
        while self.take(',') {
            let name = self.name(",= ").filter(|_| self.take('='))?;
            tags.insert(name, self.name(", ")?);
        }
        out.json.push(b',');
        out.name("tags").ok()?.write(&tags).ok()?;
        out.json.extend(br#","fields":{"#);
        self.0 = self.0.strip_prefix(' ')?.trim_start_matches(' ');
        loop {
            self.write_name(out)?;
            self.write_value(out)?;
            if !self.take(',') {
                break;
            }
        }
        let (end, after) = self.0.split_once('\n').unwrap_or((self.0, ""));
        self.0 = after;
        let nanoseconds = match end.trim() {
            "" => (now_ms != -1).then(|| i128::from(now_ms) * 1_000_000),
            _ if !end.starts_with(' ') => return None,
            // The line does not say in which precision it was written.
            digits => Some(Unit::of(digits.parse::<i64>().ok()?.saturating_abs() as f64).read(digits)?),
        };
        out.json.extend(br#"},"time":"#);
        out.write(&nanoseconds.and_then(values::time)).ok()?;
        out.json.push(b'}');
        Some(())
    }

    fn write_name(&mut self, out: &mut Decoded) -> Option<()> {
        out.json.extend((out.json.last() != Some(&b'{')).then_some(b','));
        out.name(&self.name(",= ")?).ok()?;
        self.take('=').then_some(())
    }

    fn write_value(&mut self, out: &mut Decoded) -> Option<()> {
        if self.take('"') {
            let text = self.until("\"", "\"\\");
            return self.take('"').then(|| out.write(&text).ok())?;
        }
        match self.until(", \r\n", "").as_str() {
            "t" | "T" | "true" | "True" | "TRUE" => out.write(&true),
            "f" | "F" | "false" | "False" | "FALSE" => out.write(&false),
            word if let Some(digits) = word.strip_suffix('i') => out.write(&digits.parse::<i64>().ok()?),
            word if let Some(digits) = word.strip_suffix('u') => out.write(&digits.parse::<u64>().ok()?),
            word if json::is_number(word) => {
                out.json.extend(word.bytes());
                Ok(())
            }
            word => out.write(&values::double(word.parse().ok()?)),
        }
        .ok()
    }

    /// Takes a name or a tag's value, which is never empty and has no line break.
    fn name(&mut self, ends: &str) -> Option<String> {
        Some(self.until(&format!("{ends}\n"), ",= ")).filter(|name| !name.is_empty())
    }

    /// Takes the text up to one of `ends`. A backslash makes the characters of `escaped` ordinary ones.
    fn until(&mut self, ends: &str, escaped: &str) -> String {
        let mut text = String::new();
        let mut characters = self.0.chars();
        while let Some(next) = characters.next().filter(|next| !ends.contains(*next)) {
            let is_escape = next == '\\' && characters.as_str().starts_with(|after| escaped.contains(after));
            text.extend(if is_escape { characters.next() } else { Some(next) });
            self.0 = characters.as_str();
        }
        text
    }

    fn take(&mut self, wanted: char) -> bool {
        self.0.strip_prefix(wanted).inspect(|rest| self.0 = rest).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_becomes_an_object() {
        let sent = "\u{feff}# a comment\r\nmy\\ oven,h\\=all=a\\,b=c t=-1.50,n=7i,u=18446744073709551615u,on=T,s=\"x\\\"\n\\\\y, z\" 1798400000\r\n\r\nm v=+.5,w=nan\r\n";
        let decoded = to_json(sent.as_bytes(), 5).unwrap();
        let first = r#"{"measurement":"my oven","tags":{"h=all":"a,b=c"},"fields":{"t":-1.50,"n":7,"u":18446744073709551615,"on":true,"s":"x\"\n\\y, z"},"time":"2026-12-27T19:33:20.000Z"}"#;
        let second = r#"{"measurement":"m","tags":{},"fields":{"v":0.5,"w":"NaN"},"time":"1970-01-01T00:00:00.005Z"}"#;
        assert_eq!(String::from_utf8(decoded.json).unwrap(), format!("{first}\n{second}"));
        assert_eq!((decoded.has_lines, decoded.lack), (true, None));
    }

    #[test]
    fn a_wrong_line_is_named_and_the_others_are_read() {
        for wrong in ["m", "m v=", "m v=1x", "m,a v=1", "m v=1 x", "m v=\"open", "m v=1,", "m v=1.5i", "m v=\"a\"7"] {
            let decoded = to_json(format!("{wrong}\nm v=1 0").as_bytes(), 0).unwrap();
            assert!(decoded.lack.is_some_and(|lack| lack.contains("the line")) && !decoded.has_lines, "{wrong}");
            assert!(to_json(wrong.as_bytes(), 0).is_err(), "{wrong}");
        }
    }
}
