//! A record as a query sees it. Its value is parsed at most once, and only if the query looks into it.

use std::cell::{Cell, OnceCell, RefCell};

use tidemark_client::{Header, Record};
use tidemark_record::dedup::STAMP_HEADER;

use crate::{
    Value,
    json::{self, Member},
    language::{Field, Step},
};

/// A record with its place.
#[derive(Debug)]
pub struct Row<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition.
    pub partition: i32,
    /// The record.
    pub record: &'a Record,
    /// Whether the value counts as unknown instead of missing.
    pub(crate) has_unknown_value: bool,
    value: OnceCell<Document<'a>>,
    pub(crate) is_unreadable: Cell<bool>,
    /// A bit for each of the first paths of the query: whether it was looked up, and whether it was found.
    pub(crate) paths: Cell<(u64, u64)>,
    /// The current element of each array in `UNNEST`.
    pub(crate) elements: RefCell<Vec<Option<&'a str>>>,
    /// What each path has found, if the record is evaluated many times.
    remembered: RefCell<Vec<Option<Value<'a>>>>,
    /// The bytes that expressions have read, and whether elements were left out for that.
    work: Cell<usize>,
    pub(crate) is_cut: Cell<bool>,
    /// The window, the groups and the aggregates, if this is a row of a summary.
    pub(crate) results: Vec<Value<'a>>,
}

/// A key or a value.
#[derive(Debug)]
enum Document<'a> {
    Null,
    Object(&'a str, Vec<Member<'a>>),
    OtherJson(&'a str),
    NotJson(&'a [u8]),
}

impl<'a> Document<'a> {
    fn new(bytes: Option<&'a [u8]>) -> Self {
        let Some(bytes) = bytes else { return Self::Null };
        let Ok(text) = str::from_utf8(bytes) else { return Self::NotJson(bytes) };
        let text = json::trimmed(text);
        match json::members(text) {
            Some(members) => Self::Object(text, members),
            None if json::is_valid(text) => Self::OtherJson(text),
            None => Self::NotJson(bytes),
        }
    }

    /// Returns the JSON at the end of the steps. Of members with the same name, the last counts.
    fn find(&self, steps: &[Step]) -> Option<&'a str> {
        let member = |members: &[Member<'a>], name: &str| Some(members.iter().rfind(|(own, _)| own == name)?.1);
        let (text, steps) = match (self, steps) {
            (Self::Object(_, members), [Step::Member(name), rest @ ..]) => (member(members, name)?, rest),
            (Self::OtherJson(text), _) | (Self::Object(text, _), []) => (*text, steps),
            _ => return None,
        };
        steps.iter().try_fold(text, |text, step| match step {
            Step::Member(name) => member(&json::members(text)?, name),
            Step::Element(index) => json::elements(text, index.saturating_add(1)).get(*index).copied(),
        })
    }
}

impl<'a> Row<'a> {
    /// Wraps a record.
    pub fn new(topic: &'a str, partition: i32, record: &'a Record) -> Self {
        let (has_unknown_value, value, is_unreadable, paths) = Default::default();
        let (elements, remembered, work, is_cut, results) = Default::default();
        Self {
            topic,
            partition,
            record,
            has_unknown_value,
            value,
            is_unreadable,
            paths,
            elements,
            remembered,
            work,
            is_cut,
            results,
        }
    }

    /// Returns the members of the value if it is a JSON object.
    pub fn members(&self) -> Option<&[Member<'a>]> {
        if let Document::Object(_, members) = self.document() { Some(members) } else { None }
    }

    /// Returns the whole value: as JSON if it is that, and otherwise as text or bytes.
    pub fn value(&self) -> Value<'a> {
        match self.document() {
            Document::Null => Value::Null,
            Document::Object(text, _) | Document::OtherJson(text) => Value::from_json(text),
            Document::NotJson(bytes) => Value::from_bytes(Some(bytes)),
        }
    }

    /// Returns the timestamp: null if the record has none, and a number if it lies beyond the year 9999.
    pub fn timestamp(&self) -> Value<'a> {
        match self.record.timestamp_ms {
            -1 => Value::Null,
            ms => Value::from_ms(ms).unwrap_or(Value::Integer(ms)),
        }
    }

    /// Returns whether an expression has met a value that is not JSON or has the wrong type, and forgets that.
    pub fn take_unreadable(&self) -> bool {
        self.is_unreadable.take()
    }

    pub(crate) fn unreadable(&self) -> Value<'a> {
        self.is_unreadable.set(true);
        Value::Null
    }

    /// Returns the work so far.
    pub(crate) fn add_work(&self, bytes: usize) -> usize {
        self.work.update(|work| work.saturating_add(bytes));
        self.work.get()
    }

    fn charged(&self, value: Value<'a>) -> Value<'a> {
        self.add_work(if let Value::Digits(digits) = value {
            digits.len()
        } else {
            value.bytes().map_or(0, <[u8]>::len)
        });
        value
    }

    /// Makes each of the query's paths search the record only once.
    pub(crate) fn remember_paths(&self, count: usize) {
        self.remembered.replace(vec![None; count]);
    }

    pub(crate) fn field(&self, field: Field) -> Value<'a> {
        self.charged(match field {
            Field::Topic => Value::Text(self.topic.into()),
            Field::Partition => Value::Integer(self.partition.into()),
            Field::Offset => Value::Integer(self.record.offset),
            Field::Timestamp => self.timestamp(),
            Field::Key => Value::from_bytes(self.record.key.as_deref()),
            Field::Value => self.value(),
            Field::Headers => Value::Json(self.all_headers().into()),
        })
    }

    pub(crate) fn element(&self, array: usize, steps: &[Step], number: usize) -> Value<'a> {
        let Some(text) = self.elements.borrow().get(array).copied().flatten() else { return Value::Null };
        self.charged(self.noted(number, Document::OtherJson(text).find(steps).map(Value::from_json)))
    }

    pub(crate) fn path(&self, field: Field, steps: &[Step], number: usize) -> Value<'a> {
        let search = || self.search(field, steps, number);
        self.charged(match self.remembered.borrow_mut().get_mut(number) {
            Some(known) => known.get_or_insert_with(search).clone(),
            None => search(),
        })
    }

    fn search(&self, field: Field, steps: &[Step], number: usize) -> Value<'a> {
        let within = |document: &Document<'a>| match document {
            Document::NotJson(_) => {
                self.unreadable();
                None
            }
            document => document.find(steps).map(Value::from_json),
        };
        let found = match (field, steps) {
            (Field::Headers, [Step::Member(name)]) => {
                self.header(name).map(|it| Value::from_bytes(it.value.as_deref()))
            }
            (Field::Key, _) => within(&Document::new(self.record.key.as_deref())),
            _ => within(self.document()),
        };
        self.noted(number, found)
    }

    fn noted(&self, number: usize, found: Option<Value<'a>>) -> Value<'a> {
        let (bit, (asked, present)) = (1_u64.unbounded_shl(number as u32), self.paths.get());
        self.paths.set((asked | bit, if found.is_some() { present | bit } else { present }));
        found.unwrap_or(Value::Null)
    }

    /// Returns the key, the headers and the value as a JSON object.
    pub fn to_json(&self) -> String {
        let mut out = Vec::new();
        for (before, field) in
            [("{\"key\":", Field::Key), (",\"headers\":", Field::Headers), (",\"value\":", Field::Value)]
        {
            out.extend_from_slice(before.as_bytes());
            self.field(field).write_json(&mut out);
        }
        String::from_utf8_lossy(&out).into_owned() + "}"
    }

    fn document(&self) -> &Document<'a> {
        self.value.get_or_init(|| Document::new(self.record.value.as_deref()))
    }

    /// Returns the last header with the name. HTTP changes the case of names, so another case counts too.
    fn header(&self, name: &str) -> Option<&'a Header> {
        let mut headers = self.record.headers.iter();
        let exact = headers.clone().rfind(|header| header.name == name);
        exact.or_else(|| headers.rfind(|header| header.name.eq_ignore_ascii_case(name.as_bytes())))
    }

    fn all_headers(&self) -> String {
        let mut out = vec![b'{'];
        for header in self.record.headers.iter().filter(|header| header.name != STAMP_HEADER) {
            out.extend((out.len() > 1).then_some(b','));
            json::write_text(&mut out, &header.name_lossy());
            out.push(b':');
            Value::from_bytes(header.value.as_deref()).write_json(&mut out);
        }
        String::from_utf8(out).unwrap_or_default() + "}"
    }
}
