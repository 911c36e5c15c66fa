//! The words that programs print for numbers which JSON lacks: `NaN` and `Infinity` from Python, `nan` and `inf` from C.
//! They count as the texts `NaN`, `inf` and `-inf`, so one failed sensor does not hide the other fields of its record.

use std::{borrow::Cow, ops::Range};

/// Returns the text that a word stands for.
pub(crate) fn meaning(word: &str) -> Option<&'static str> {
    let unsigned = word.strip_prefix(['-', '+']).unwrap_or(word);
    let is = |name: &str| unsigned.eq_ignore_ascii_case(name);
    match () {
        () if is("nan") => Some("NaN"),
        () if !is("inf") && !is("infinity") => None,
        () if word.starts_with('-') => Some("-inf"),
        () => Some("inf"),
    }
}

/// Returns the places of such words outside strings.
fn find(json: &str) -> impl Iterator<Item = Range<usize>> {
    let bytes = json.as_bytes();
    let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let start = at;
            if *bytes.get(at)? == b'"' {
                at += 1;
                while *bytes.get(at)? != b'"' {
                    at += 1 + usize::from(bytes[at] == b'\\');
                }
            }
            at += bytes[at..].iter().take_while(is_in_word).count().max(1);
            if json.get(start..at).and_then(meaning).is_some() {
                return Some(start..at);
            }
        }
    })
}

fn replaced<'a>(json: &'a str, replacement: impl Fn(&str) -> String) -> Cow<'a, str> {
    let mut out = String::new();
    let mut copied = 0;
    for word in find(json) {
        out += &json[copied..word.start];
        copied = word.end;
        out += &replacement(&json[word]);
    }
    if copied == 0 { json.into() } else { (out + &json[copied..]).into() }
}

/// Returns a copy in which digits take the place of each word, if there is any. A parser finds all values at the same places.
pub(crate) fn masked(json: &str) -> Option<String> {
    if let Cow::Owned(copy) = replaced(json, |word| "1".repeat(word.len())) { Some(copy) } else { None }
}

/// Returns valid JSON, in which the words are texts.
pub(crate) fn quoted(json: &str) -> Cow<'_, str> {
    replaced(json, |word| format!("\"{}\"", meaning(word).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_outside_strings_count() {
        let sent = r#"{"nan":NaN,"a":[-inf,"\"nan",Infinity,1nan,null],"ü":-nan}"#;
        assert_eq!(quoted(sent), r#"{"nan":"NaN","a":["-inf","\"nan","inf",1nan,null],"ü":"NaN"}"#);
        assert_eq!(masked(sent).map(|copy| copy.len()), Some(sent.len()));
        assert_eq!(masked(r#"{"a":"nan"#), None);
    }
}
