//! Resolves a pack of SenML (RFC 8428) in JSON or CBOR, so that each entry has its whole name, time, unit and value.

use std::collections::BTreeMap;

use super::{
    cbor,
    values::{self, Decoded},
};
use crate::{Value, json, language::Arithmetic};

/// The fields whose labels in CBOR are the numbers from -6.
const LABELS: [&str; 15] = ["bs", "bv", "bu", "bt", "bn", "bver", "n", "u", "v", "vs", "vb", "s", "t", "ut", "vd"];
const BASE_FIELDS: usize = 6;
/// A smaller time is relative to now.
const ABSOLUTE_SECONDS_MIN: f64 = 268_435_456.0;
const UNFIT: &str = "the data is not a pack of SenML";

type Fields<'a> = BTreeMap<String, Value<'a>>;

/// `now_ms` is the time of the record.
pub(super) fn to_json(data: &[u8], now_ms: i64) -> Result<Decoded, String> {
    let converted;
    let text = match json::of(values::bounded(data)?) {
        Some(text) => text,
        None => {
            converted = cbor::to_json(data).or(Err(UNFIT))?.json;
            json::of(&converted).ok_or(UNFIT)?
        }
    };
    let entries = text.starts_with('[').then(|| json::elements(text, usize::MAX)).ok_or(UNFIT)?;
    let (mut out, mut base) = (Decoded::default(), Fields::new());
    let resolved = entries.into_iter().filter_map(|entry| resolve(entry, &mut base, now_ms).ok_or(UNFIT).transpose());
    out.list(b"[]", resolved, |out, fields| {
        out.list(b"{}", fields?, |out, (name, value)| out.name(&name).map(|out| value.write_json(&mut out.json)))
    })?;
    Ok(out)
}

/// The inner `None` stands for an entry that only sets base fields.
fn resolve<'a>(entry: &'a str, base: &mut Fields<'a>, now_ms: i64) -> Option<Option<Fields<'a>>> {
    let mut own = Fields::new();
    for (label, text) in json::members(entry)? {
        let known = label.parse().ok().and_then(|number| LABELS.get(BASE_FIELDS.checked_add_signed(number)?));
        let name = known.copied().unwrap_or(&label);
        if LABELS[..BASE_FIELDS].contains(&name) { &mut *base } else { &mut own }
            .insert(name.to_owned(), Value::from_json(text));
    }
    if own.is_empty() {
        return Some(None);
    }
    let name: String =
        [base.get("bn"), own.get("n")].into_iter().flatten().map(|part| part.clone().into_text()).collect();
    let seconds: f64 = [base.get("bt"), own.get("t")].into_iter().flatten().map(Value::double).sum::<Option<_>>()?;
    let time = values::time_of_seconds(if seconds < ABSOLUTE_SECONDS_MIN {
        seconds + now_ms as f64 / 1000.0
    } else {
        seconds
    })?;
    own.extend(
        [("n", name), ("t", time.as_str()?.to_owned())].map(|(name, text)| (name.to_owned(), Value::Text(text.into()))),
    );
    if let Some(unit) = base.get("bu") {
        own.entry("u".to_owned()).or_insert_with(|| unit.clone());
    }
    for (name, offset) in [("v", "bv"), ("s", "bs")] {
        if let (Some(value), Some(offset)) = (own.get_mut(name), base.get(offset)) {
            *value = value.compute(Arithmetic::Add, offset)?;
        }
    }
    Some(Some(own))
}
