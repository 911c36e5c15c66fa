//! Reads JSON one level at a time without copying it, so that numbers keep the digits with which they were sent.

use std::{borrow::Cow, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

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

/// Returns the members of an object in their order, or `None` if the text is not one.
pub fn members(text: &str) -> Option<Vec<Member<'_>>> {
    if !text.starts_with('{') {
        return None;
    }
    let (mut members, mut reader) = (Vec::with_capacity(8), serde_json::Deserializer::from_str(text));
    reader.deserialize_map(Members(&mut members)).and_then(|()| reader.end()).ok()?;
    Some(members)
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

/// Returns the first elements of an array, or none if the valid JSON is something else.
pub(crate) fn elements(text: &str, count_max: usize) -> Vec<&str> {
    let mut elements = Vec::new();
    // The reader also fails if elements are left.
    let _ = serde_json::Deserializer::from_str(text).deserialize_seq(Elements(&mut elements, count_max));
    elements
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

/// Returns the text without a byte-order mark and white space around it.
pub(crate) fn trimmed(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim_matches([' ', '\t', '\r', '\n'])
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
