//! How all formats write what JSON lacks, and how large their payloads may be.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;

/// The libraries build a tree, which can take forty times the size of a payload.
pub(super) const PAYLOAD_BYTES_MAX: usize = 2 << 20;
pub(super) const JSON_BYTES_MAX: usize = 16 << 20;

/// A payload as JSON.
#[derive(Debug, Default)]
pub(crate) struct Decoded {
    pub json: Vec<u8>,
    /// What the JSON lacks.
    pub lack: Option<String>,
    /// Whether the JSON has one value on each of several lines.
    pub has_lines: bool,
}

impl Decoded {
    pub fn write(&mut self, value: &impl serde::Serialize) -> Result<(), String> {
        serde_json::to_writer(&mut self.json, value).map_err(|cause| cause.to_string())?;
        if self.json.len() > JSON_BYTES_MAX { Err("the data has over 16 MiB as JSON".to_owned()) } else { Ok(()) }
    }

    /// Writes items between two brackets.
    pub fn list<T>(
        &mut self,
        [open, close]: &[u8; 2],
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), String>,
    ) -> Result<(), String> {
        self.json.push(*open);
        for (index, item) in items.into_iter().enumerate() {
            self.json.extend((index > 0).then_some(b','));
            write(self, item)?;
        }
        self.json.push(*close);
        Ok(())
    }

    /// Begins a member of an object.
    pub fn name(&mut self, name: &str) -> Result<&mut Self, String> {
        self.write(&name)?;
        self.json.push(b':');
        Ok(self)
    }
}

pub(super) fn bounded(data: &[u8]) -> Result<&[u8], String> {
    if data.len() > PAYLOAD_BYTES_MAX { Err("the data has over 2 MiB".to_owned()) } else { Ok(data) }
}

pub(super) fn double(number: f64) -> Value {
    if number.is_finite() { number.into() } else { number.to_string().into() }
}

/// The float 0.1 must not become 0.10000000149011612.
pub(super) fn float(number: f32) -> Value {
    double(number.to_string().parse().unwrap_or(f64::NAN))
}

pub(super) fn bytes(bytes: &[u8]) -> Value {
    STANDARD.encode(bytes).into()
}

/// Returns `None` beyond the years 0 to 9999.
pub(super) fn time(nanoseconds: i128) -> Option<Value> {
    Some(crate::Value::from_nanoseconds(nanoseconds)?.into_text().into())
}

/// A double holds a time of our days to about a microsecond.
pub(super) fn time_of_seconds(seconds: f64) -> Option<Value> {
    time((Some(seconds * 1e6).filter(|count| count.is_finite())?.round() as i128).checked_mul(1000)?)
}
