//! A record as a query sees it. Its value is parsed only if the query looks into it, and only as far as that needs.

use std::{
    cell::{Cell, OnceCell, RefCell},
    ops::Range,
};

use tidemark_client::{Header, Record};
use tidemark_record::dedup::STAMP_HEADER;

use crate::{
    Query, Value,
    document::{self, Document, Named},
    json::{self, Member},
    language::{Field, Step},
    payload::{Payload, mqtt_topic},
    short_number::ShortNumber,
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
    /// The query of the record's topic, which says where the time is and which members to look for.
    pub(crate) query: Option<&'a Query>,
    /// The times in payloads outside of which the row matches nothing.
    pub(crate) times: Option<&'a Range<i64>>,
    /// Whether the value counts as unknown instead of missing.
    pub(crate) has_unknown_value: bool,
    value: OnceCell<Document<'a>>,
    named: Named,
    /// The time of the whole record.
    pub(crate) time_ms: OnceCell<Option<i64>>,
    pub(crate) is_unreadable: Cell<bool>,
    /// A bit for each [`Remark`].
    pub(crate) remarks: Cell<u8>,
    /// A bit for each of the first paths of the query: whether it was looked up, and whether it was found.
    pub(crate) paths: Cell<(u64, u64)>,
    /// The current element of each array in `UNNEST`.
    pub(crate) elements: RefCell<Vec<Option<&'a str>>>,
    /// What each path has found, if the record is evaluated many times.
    remembered: OnceCell<RefCell<Vec<Option<Value<'a>>>>>,
    /// The bytes that expressions have read, and whether elements were left out for that.
    work: Cell<usize>,
    pub(crate) is_cut: Cell<bool>,
    /// The window, the groups and the aggregates, if this is a row of a summary.
    pub(crate) results: Vec<Value<'a>>,
}

/// Something about a record that the person who asks should know, although it could be evaluated.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Remark {
    /// Its payload lacks the time that its topic names.
    Untimed,
    Unquoted,
    OrderedAsText,
    /// It came late for a counter of which not all readings were kept.
    Estimated,
    /// It has several readings of a metric, of which only the last counts.
    Repeated,
    /// Its local time occurs twice, and its timestamp is near neither.
    Ambiguous,
}

impl<'a> Row<'a> {
    /// Wraps a record.
    #[inline]
    pub fn new(topic: &'a str, partition: i32, record: &'a Record) -> Self {
        Self {
            topic,
            partition,
            record,
            query: None,
            times: None,
            has_unknown_value: false,
            value: OnceCell::new(),
            named: Named::default(),
            time_ms: OnceCell::new(),
            is_unreadable: Cell::default(),
            remarks: Cell::default(),
            paths: Cell::default(),
            elements: RefCell::default(),
            remembered: OnceCell::new(),
            work: Cell::default(),
            is_cut: Cell::default(),
            results: Vec::new(),
        }
    }

    /// Wraps a record for the query of its topic. If that names a time, the row matches only within `times`.
    #[doc(hidden)]
    #[inline]
    pub fn of(
        query: &'a Query,
        (topic, partition): (&'a str, i32),
        record: &'a Record,
        times: Option<&'a Range<i64>>,
    ) -> Self {
        let mut row = Self::new(topic, partition, record);
        row.query = Some(query);
        row.times = times.filter(|_| query.clock.is_some());
        row
    }

    /// Whether the value should be JSON, because its topic says so or it begins like an object, and is not.
    #[doc(hidden)]
    pub fn has_broken_json(&self) -> bool {
        let Document::NotJson(bytes) = self.document() else { return false };
        let begins_object = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii().starts_with(b"{");
        begins_object || self.query.is_some_and(|query| query.expects_json)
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

    /// Notes that a number in quotes was taken for a number.
    #[doc(hidden)]
    pub fn note_unquoted(&self) {
        self.remark(Remark::Unquoted);
    }

    /// Whether `METRIC` has left out readings.
    #[doc(hidden)]
    pub fn has_repeated_metric(&self) -> bool {
        self.remarks.get() >> Remark::Repeated as u8 & 1 == 1
    }

    pub(crate) fn remark(&self, remark: Remark) {
        self.remarks.update(|bits| bits | 1 << remark as u8);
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
        self.remembered.get_or_init(|| vec![None; count].into());
    }

    #[inline]
    pub(crate) fn key(&self) -> Value<'a> {
        let key = self.record.key.as_deref();
        self.add_work(key.map_or(0, <[u8]>::len));
        Value::from_bytes(key)
    }

    pub(crate) fn field(&self, field: Field) -> Value<'a> {
        self.charged(match field {
            Field::Topic => Value::Text(self.topic.into()),
            Field::Partition => Value::Integer(self.partition.into()),
            Field::Offset => Value::Integer(self.record.offset),
            Field::Timestamp => self.timestamp(),
            Field::Time => self.time(),
            Field::Key => return self.key(),
            Field::Value => self.value(),
            Field::Headers => Value::Json(self.all_headers().into()),
        })
    }

    pub(crate) fn element(&self, array: usize, steps: &[Step], number: usize) -> Value<'a> {
        let Some(text) = self.elements.borrow().get(array).copied().flatten() else { return Value::Null };
        self.charged(self.noted(number, document::descend(text, steps).map(Value::from_json)))
    }

    #[inline]
    pub(crate) fn path(&self, field: Field, steps: &[Step], number: usize) -> Value<'a> {
        match self.remembered.get() {
            Some(_) => self.remember(number, || self.search(field, steps, number)),
            None => self.search(field, steps, number),
        }
    }

    pub(crate) fn metric(&self, name: &str, number: usize) -> Value<'a> {
        self.remember(number, || {
            if let Document::NotJson(_) = self.document() {
                self.unreadable();
            }
            let values = document::find_metric(self.document(), name);
            if values.len() > 1 {
                self.remark(Remark::Repeated);
            }
            self.noted(number, values.last().copied().map(Value::from_json))
        })
    }

    /// Returns what tells the series of Influx's lines apart, and nothing for other formats.
    pub(crate) fn series(&self) -> impl Iterator<Item = &[u8]> {
        let is_line = self.query.is_some_and(|query| matches!(query.payload, Some(Payload::Influx)));
        let text = self.record.value.as_deref().filter(|_| is_line).and_then(|bytes| str::from_utf8(bytes).ok());
        ["measurement", "tags"].into_iter().filter_map(move |name| Some(json::member(text?, name)?.as_bytes()))
    }

    pub(crate) fn mqtt_level(&self, number: i64) -> Value<'a> {
        let Some(name) = mqtt_topic(self.record).or(self.record.key.as_deref()) else { return Value::Null };
        let mut levels = name.split(|byte| *byte == b'/');
        let skipped = (number.unsigned_abs() - 1) as usize;
        self.charged(Value::from_bytes(if number > 0 { levels.nth(skipped) } else { levels.nth_back(skipped) }))
    }

    fn remember(&self, number: usize, search: impl FnOnce() -> Value<'a>) -> Value<'a> {
        let mut all = self.remembered.get().map(RefCell::borrow_mut);
        self.charged(match all.as_mut().and_then(|all| all.get_mut(number)) {
            Some(known) => known.get_or_insert_with(search).clone(),
            None => search(),
        })
    }

    /// Returns the JSON of a member of the value, which is empty if it is missing. `None` calls for the whole document.
    #[inline]
    fn named(&self, name: &str) -> Option<&'a [u8]> {
        self.named.get(self.record.value.as_ref()?, &self.query?.names.members, name)
    }

    /// Returns what [`Self::path`] would, in the usual case that it is a short number in a member of the value.
    #[inline]
    pub(crate) fn short_number(&self, field: Field, steps: &[Step], number: usize) -> Option<ShortNumber> {
        let (Field::Value, [Step::Member(name)], None) = (field, steps, self.remembered.get()) else { return None };
        ShortNumber::parse(self.named(name)?).inspect(|_| self.note(number, true))
    }

    #[inline]
    fn search(&self, field: Field, steps: &[Step], number: usize) -> Value<'a> {
        if let (Field::Value, [Step::Member(name), rest @ ..], None) = (field, steps, self.value.get())
            && let Some(Ok(text)) = self.named(name).map(str::from_utf8)
        {
            let found = Some(text).filter(|text| !text.is_empty()).and_then(|text| document::descend(text, rest));
            self.note(number, found.is_some());
            return found.map_or(Value::Null, Value::from_json);
        }
        self.search_document(field, steps, number)
    }

    fn search_document(&self, field: Field, steps: &[Step], number: usize) -> Value<'a> {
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

    #[inline]
    fn noted(&self, number: usize, found: Option<Value<'a>>) -> Value<'a> {
        self.note(number, found.is_some());
        found.unwrap_or(Value::Null)
    }

    #[inline]
    fn note(&self, number: usize, is_found: bool) {
        let bit = 1_u64.unbounded_shl(number as u32);
        self.paths.update(|(asked, found)| (asked | bit, if is_found { found | bit } else { found }));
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
