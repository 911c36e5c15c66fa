//! A key or a value as JSON, and the way to its fields.

use std::{cell::Cell, ops::Range};

use crate::{
    json::{self, Member},
    json_members,
    language::Step,
};

/// The most members that [`Named`] holds.
const NAMED_MAX: usize = 8;

/// A key or a value.
#[derive(Debug)]
pub(crate) enum Document<'a> {
    Null,
    Object(&'a str, Vec<Member<'a>>),
    OtherJson(&'a str),
    NotJson(&'a [u8]),
}

impl<'a> Document<'a> {
    pub fn new(bytes: Option<&'a [u8]>) -> Self {
        let Some(bytes) = bytes else { return Self::Null };
        let Ok(text) = str::from_utf8(bytes) else { return Self::NotJson(bytes) };
        let text = json::trimmed(text);
        match json::members(text) {
            Some(members) => Self::Object(text, members),
            None if json::is_readable(text) => Self::OtherJson(text),
            None => Self::NotJson(bytes),
        }
    }

    /// Returns the JSON at the end of the steps. Of members with the same name, the last counts.
    pub fn find(&self, steps: &[Step]) -> Option<&'a str> {
        match (self, steps) {
            (Self::Object(_, members), [Step::Member(name), rest @ ..]) => {
                descend(members.iter().rfind(|(own, _)| own == name)?.1, rest)
            }
            (Self::OtherJson(text), _) | (Self::Object(text, _), []) => descend(text, steps),
            _ => None,
        }
    }
}

#[inline]
pub(crate) fn descend<'a>(text: &'a str, steps: &[Step]) -> Option<&'a str> {
    steps.iter().try_fold(text, |text, step| match step {
        Step::Member(name) => json::member(text, name),
        Step::Element(index) => json::elements(text, index.saturating_add(1)).get(*index).copied(),
    })
}

/// The places of the members of a value that a query names, in its order. Finding them allocates nothing.
#[derive(Debug, Default)]
pub(crate) struct Named {
    /// Whether the value is a plain JSON object, once that is known. A [`Document`] handles all others.
    is_object: Cell<Option<bool>>,
    places: [Cell<(u32, u32)>; NAMED_MAX],
}

impl Named {
    /// Returns the JSON of a member, which is empty if the object lacks it. Each call must have the same value and names.
    #[inline]
    pub fn get<'a>(&self, value: &'a [u8], names: &[String], name: &str) -> Option<&'a [u8]> {
        if !self.is_object.get().unwrap_or_else(|| self.find(value, names)) {
            return None;
        }
        let (start, end) = self.places.get(place_of(name.as_bytes(), names)?)?.get();
        value.get(start as usize..end as usize)
    }

    #[inline(never)]
    fn find(&self, value: &[u8], names: &[String]) -> bool {
        let scanned = json_members::scan(value, |name, Range { start, end }| {
            if let Some(place) = place_of(name, names).and_then(|number| self.places.get(number)) {
                place.set((start as u32, end as u32));
            }
        });
        let is_object = scanned.is_some() && (value.is_ascii() || str::from_utf8(value).is_ok());
        self.is_object.set(Some(is_object));
        is_object
    }
}

/// Names are short, so a loop is faster than a call of `memcmp`.
#[inline]
pub(crate) fn place_of(name: &[u8], names: &[String]) -> Option<usize> {
    names.iter().position(|own| own.len() == name.len() && own.bytes().zip(name).all(|(one, two)| one == *two))
}

/// Returns the JSON of the values with a name in a Sparkplug message or a SenML pack.
pub(crate) fn find_metric<'a>(document: &Document<'a>, name: &str) -> Vec<&'a str> {
    const SENML_VALUES: [&str; 5] = ["v", "vs", "vb", "vd", "s"];
    let Document::OtherJson(pack) = document else {
        let metrics = document.find(&[Step::Member("metrics".to_owned())]);
        return metrics.map(|metrics| find_in_metrics(metrics, name, 0)).unwrap_or_default();
    };
    let entries = json::elements(pack, usize::MAX).into_iter();
    let named = entries.filter(|entry| text_of(entry, "n").as_deref() == Some(name));
    named.filter_map(|entry| SENML_VALUES.into_iter().find_map(|label| json::member(entry, label))).collect()
}

/// The members of a template follow its name after a slash.
fn find_in_metrics<'a>(metrics: &'a str, name: &str, depth: usize) -> Vec<&'a str> {
    const DEPTH_MAX: usize = 16;
    let values = |metric| match name.strip_prefix(&*text_of(metric, "name")?)? {
        "" => Some(vec![json::member(metric, "value")?]),
        _ if depth == DEPTH_MAX => None,
        rest => Some(find_in_metrics(json::member(metric, "value")?, rest.strip_prefix('/')?, depth + 1)),
    };
    json::elements(metrics, usize::MAX).into_iter().filter_map(values).flatten().collect()
}

fn text_of<'a>(object: &'a str, name: &str) -> Option<std::borrow::Cow<'a, str>> {
    json::member(object, name).filter(|value| value.starts_with('"')).and_then(json::text)
}
