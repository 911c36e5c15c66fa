//! Reads JSON one level at a time without copying it, so that numbers keep the digits with which they were sent.
//!
//! `json_members` is the faster parser. serde_json decides about what that refuses, such as deep nesting or an escape in a name.

use std::{borrow::Cow, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{bare_words, json_members::scan};

/// The name of a member, and the JSON of its value.
pub type Member<'a> = (Cow<'a, str>, &'a str);

const BASE64_BEGIN: &str = r#"{"base64":""#;

/// A string that is borrowed unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

struct Members<'a, 'o>(&'o mut Vec<Member<'a>>);

impl<'a> Visitor<'a> for Members<'a, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some((Text(name), value)) = object.next_entry::<_, &RawValue>()? {
            self.0.push((name, value.get()));
        }
        Ok(())
    }
}

/// Returns the part of `text` at the place that `part` has in `copy`.
fn at_same_place<'a>(text: &'a str, copy: &str, part: &str) -> Option<&'a str> {
    text.get(copy.substr_range(part)?)
}

/// Returns the members of an object in their order, or `None` if the text is not one.
pub fn members(text: &str) -> Option<Vec<Member<'_>>> {
    if !text.starts_with('{') {
        return None;
    }
    let mut members = Vec::with_capacity(8);
    let name_of = |name| text.as_bytes().subslice_range(name).and_then(|place| text.get(place)).unwrap_or_default();
    if scan(text.as_bytes(), |name, value| members.push((name_of(name).into(), &text[value]))).is_some() {
        return Some(members);
    }
    strict_members(text).or_else(|| {
        let copy = bare_words::masked(text)?;
        let original = |(name, value): Member<'_>| Some((name.into_owned().into(), at_same_place(text, &copy, value)?));
        strict_members(&copy)?.into_iter().map(original).collect()
    })
}

fn strict_members(text: &str) -> Option<Vec<Member<'_>>> {
    let mut members = Vec::new();
    let mut reader = serde_json::Deserializer::from_str(text);
    reader.deserialize_map(Members(&mut members)).and_then(|()| reader.end()).ok()?;
    Some(members)
}

/// Returns the last member of an object with this name.
pub(crate) fn member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut found = None;
    let scanned = scan(text.as_bytes(), |own, value| {
        if own == name.as_bytes() {
            found = Some(&text[value]);
        }
    });
    match scanned {
        Some(()) => found,
        None => Some(members(text)?.into_iter().rfind(|(own, _)| own == name)?.1),
    }
}

struct Elements<'a, 'o>(&'o mut Vec<&'a str>, usize);

impl<'a> Visitor<'a> for Elements<'a, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut array: A) -> Result<(), A::Error> {
        while self.0.len() < self.1
            && let Some(element) = array.next_element::<&RawValue>()?
        {
            self.0.push(element.get());
        }
        Ok(())
    }
}

/// Returns the first elements of an array, or none if the readable JSON is something else.
pub(crate) fn elements(text: &str, count_max: usize) -> Vec<&str> {
    let (elements, is_whole) = strict_elements(text, count_max);
    let Some(copy) = (!is_whole && text.starts_with('[')).then(|| bare_words::masked(text)).flatten() else {
        return elements;
    };
    strict_elements(&copy, count_max).0.into_iter().filter_map(|one| at_same_place(text, &copy, one)).collect()
}

fn strict_elements(text: &str, count_max: usize) -> (Vec<&str>, bool) {
    let mut elements = Vec::new();
    // The reader also fails if elements are left.
    let read = serde_json::Deserializer::from_str(text).deserialize_seq(Elements(&mut elements, count_max));
    let is_whole = read.is_ok() || elements.len() == count_max;
    (elements, is_whole)
}

/// Returns the content of a JSON string, or `None` if it has half of a surrogate pair.
pub(crate) fn text(json: &str) -> Option<Cow<'_, str>> {
    match json.contains('\\') {
        true => serde_json::from_str::<Text<'_>>(json).ok().map(|text| text.0),
        false => json.get(1..json.len() - 1).map(Cow::Borrowed),
    }
}

/// Returns JSON with the characters that the escapes of its strings stand for.
pub(crate) fn unescaped(mut json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    while let Some(start) = json.find('"')
        && let Some(Ok(string)) = serde_json::Deserializer::from_str(&json[start..]).into_iter::<&RawValue>().next()
    {
        let written = string.get();
        match text(written) {
            Some(plain) => out.extend([&json[..=start], &plain, "\""]),
            None => out.extend([&json[..start], written]),
        }
        json = &json[start + written.len()..];
    }
    out + json
}

/// Whether the text is one JSON value.
pub(crate) fn is_valid(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// Whether the text is one JSON value, or an array that would be one without its [`bare_words`].
pub(crate) fn is_readable(text: &str) -> bool {
    is_valid(text) || text.starts_with('[') && bare_words::masked(text).is_some_and(|copy| is_valid(&copy))
}

/// Whether the text has the form of a number in JSON. Ids such as `007` do not.
pub(crate) fn is_number(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && text.ends_with(|last: char| last.is_ascii_digit())
        && is_valid(text)
}

/// Returns the text without a byte-order mark and white space around it. C programs often send the zero after an object too.
#[inline]
pub(crate) fn trimmed(text: &str) -> &str {
    if let [b'{', .., b'}'] = text.as_bytes() {
        return text;
    }
    let text = text.trim_start_matches('\u{feff}').trim_matches([' ', '\t', '\r', '\n']);
    if text.starts_with('{') { text.trim_end_matches(['\0', '\r', '\n']) } else { text }
}

/// Returns the bytes as trimmed text if they are one JSON value.
pub(crate) fn of(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().map(trimmed).filter(|text| is_valid(text))
}

/// Writes a JSON string.
pub fn write_text(out: &mut Vec<u8>, text: &str) {
    // Writing to a `Vec` cannot fail.
    let _ = serde_json::to_writer(out, text);
}

/// Writes an integer, or a double with the fewest digits that identify it.
pub fn write_number(out: &mut Vec<u8>, number: impl serde::Serialize) {
    let _ = serde_json::to_writer(out, &number);
}

/// Returns UTF-8 as it is, and other bytes as `{"base64":"…"}`. Text that begins like that is encoded too, so the bytes
/// can always be recovered.
pub fn readable(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if !text.starts_with(BASE64_BEGIN) => Cow::Borrowed(text),
        _ => Cow::Owned(format!("{BASE64_BEGIN}{}\"}}", STANDARD.encode(bytes))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]
        #[test]
        fn both_parsers_find_the_same_members(
            pieces in prop::collection::vec((r#"[ab]{0,10}|\\u0061|\\ud800|ü|\t"#, r#"[-+.eE019]{1,5}|-?[0-9/:]{1,18}(\.[0-9]{0,9})?|"(a|ü|#|\\.|\\ud800|\t){0,12}"|\[1?,?\]|\{"a":null,?\}|true|nul"#), 0..4),
            space in r"[ \n]{0,2}",
            end in r"\}| \} |,\}|\}\}|",
        ) {
            let pieces = Vec::from_iter(pieces.iter().map(|(name, value)| format!("{space}\"{name}\"{space}:{space}{value}{space}")));
            let text = format!("{{{}{end}", pieces.join(","));
            prop_assert_eq!(members(&text), strict_members(&text));
        }

        #[test]
        fn an_object_with_plain_names_needs_no_second_parser(
            values in prop::collection::vec(r#"-?[1-9][0-9]{0,20}(\.[0-9]{1,9})?(e-7)?|0|"(ü|[ !#-/]|\\n){0,20}"|\[\{\}\]|null"#, 1..5),
            space in r"[ \n]{0,2}",
        ) {
            let pieces = Vec::from_iter(values.iter().map(|value| format!("{space}\"größe\"{space}:{space}{value}{space}")));
            let text = format!("{{{}}}{space}", pieces.join(","));
            let mut found = Vec::new();
            prop_assert!(scan(text.as_bytes(), |_, place| found.push(&text[place])).is_some());
            prop_assert_eq!(found, values);
        }
    }
}
