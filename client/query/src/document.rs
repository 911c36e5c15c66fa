//! A key or a value as JSON, and the way to its fields.

use crate::{
    json::{self, Member},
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

/// The members of a value that a query names, in its order. Finding them allocates nothing.
#[derive(Debug)]
pub(crate) struct Named<'a>([Option<&'a str>; NAMED_MAX]);

impl<'a> Named<'a> {
    /// Returns `None` unless the value is a plain JSON object. A [`Document`] handles all others.
    #[inline]
    pub fn new(bytes: &'a [u8], names: &[String]) -> Option<Self> {
        let text = json::trimmed(str::from_utf8(bytes).ok().filter(|_| names.len() <= NAMED_MAX)?);
        let mut found = [None; NAMED_MAX];
        json::scan(text, |name| place_of(name, names), |place, value| found[place] = Some(value))?;
        Some(Self(found))
    }

    #[inline]
    pub fn get(&self, place: usize) -> Option<&'a str> {
        self.0[place]
    }
}

/// Names are short, so a loop is faster than a call of `memcmp`.
#[inline]
pub(crate) fn place_of(name: &str, names: &[String]) -> Option<usize> {
    names.iter().position(|own| own.len() == name.len() && own.bytes().zip(name.bytes()).all(|(one, two)| one == two))
}

/// Returns the JSON of the value with a name in a Sparkplug message or a SenML pack. Of several, the last counts.
pub(crate) fn find_metric<'a>(document: &Document<'a>, name: &str) -> Option<&'a str> {
    const SENML_VALUES: [&str; 5] = ["v", "vs", "vb", "vd", "s"];
    let Document::OtherJson(pack) = document else {
        return find_in_metrics(document.find(&[Step::Member("metrics".to_owned())])?, name, 0);
    };
    let entry =
        json::elements(pack, usize::MAX).into_iter().rfind(|entry| text_of(entry, "n").as_deref() == Some(name))?;
    SENML_VALUES.into_iter().find_map(|label| json::member(entry, label))
}

/// The members of a template follow its name after a slash.
fn find_in_metrics<'a>(metrics: &'a str, name: &str, depth: usize) -> Option<&'a str> {
    const DEPTH_MAX: usize = 16;
    json::elements(metrics, usize::MAX).into_iter().rev().find_map(|metric| {
        match name.strip_prefix(&*text_of(metric, "name")?)? {
            "" => json::member(metric, "value"),
            _ if depth == DEPTH_MAX => None,
            rest => find_in_metrics(json::member(metric, "value")?, rest.strip_prefix('/')?, depth + 1),
        }
    })
}

fn text_of<'a>(object: &'a str, name: &str) -> Option<std::borrow::Cow<'a, str>> {
    json::member(object, name).filter(|value| value.starts_with('"')).and_then(json::text)
}
