//! A command, its request id, and the record that answers it.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use tidemark_client::{Header, ProducerRecord, Record};

use crate::{
    config::{LIFETIME_MAX_MS, RESPONSE, TopicTemplate},
    error::{Cause, DeviceError, Result},
    names,
    registry::Tenant,
};

pub(crate) const FAILURE_NOTIFICATION: &str = "application/vnd.eclipse-hono-delivery-failure-notification+json";
/// A failure notification repeats the headers of its command that begin with this.
const METADATA: &[u8] = b"delivery-failure-notification-metadata";
const TEXT_BYTES_MAX: usize = 255;

/// What a device is told.
#[derive(Debug, Default)]
pub struct Command {
    /// The device that is meant.
    pub device: String,
    /// The name.
    pub name: String,
    /// What the device must name in its response. It is empty for a one-way command.
    pub request_id: String,
    /// The media type of the payload, or nothing.
    pub content_type: String,
    /// The payload.
    pub payload: Bytes,
    pub(crate) lifetime_ms: Option<i64>,
    correlation_id: Option<String>,
    metadata: Vec<Header>,
}

pub(crate) fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(record.headers.iter().rfind(|header| header.name == name)?.value.as_ref()?).ok()
}

/// Hono's form is used where the id can stand in a path and in a topic.
fn request_id(correlation_id: &str) -> String {
    match correlation_id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:=@~".contains(&byte)) {
        true => format!("2{:02x}{correlation_id}", correlation_id.len()),
        false => format!("e{}", BASE64_URL_SAFE_NO_PAD.encode(correlation_id)),
    }
}

pub(crate) fn correlation_id(request: &str) -> Option<String> {
    let id = match request.strip_prefix('e') {
        Some(encoded) => String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?,
        None => request.get(3..)?.to_owned(),
    };
    ((1..=TEXT_BYTES_MAX).contains(&id.len()) && request_id(&id) == request).then_some(id)
}

pub(crate) fn response_record(
    topics: &TopicTemplate,
    tenant: &str,
    device: &str,
    correlation_id: String,
    status: u16,
) -> ProducerRecord {
    let record = ProducerRecord::new(topics.name(RESPONSE, tenant))
        .key(device.to_owned())
        .header("device_id", device.to_owned());
    record
        .header("tenant_id", tenant.to_owned())
        .header("correlation-id", correlation_id)
        .header("status", status.to_string())
}

impl Command {
    /// Copies a record. An invalid one still has what its failure notification needs.
    pub(crate) fn read(record: &Record, tenant: &Tenant) -> (Self, Result) {
        let text = |name| header(record, name).unwrap_or_default().to_owned();
        let (needs_response, ttl) =
            (text("response-required").eq_ignore_ascii_case("true"), header(record, "ttl").map(str::parse::<i64>));
        let correlation_id = Some(text("correlation-id")).filter(|id| !id.is_empty());
        let default_ms = tenant.spec()["ext"]["command-ttl"].as_i64().map(|seconds| seconds.saturating_mul(1000));
        let copy = |one: &Header| Header {
            name: one.name.to_vec().into(),
            value: one.value.as_deref().map(Bytes::copy_from_slice),
        };
        let command = Self {
            device: record.key.as_ref().map_or(text("device_id"), |key| String::from_utf8_lossy(key).into_owned()),
            name: text("subject"),
            request_id: correlation_id.as_deref().filter(|_| needs_response).map(request_id).unwrap_or_default(),
            content_type: text("content-type"),
            payload: Bytes::copy_from_slice(record.value.as_deref().unwrap_or_default()),
            lifetime_ms: ttl.clone().and_then(|ms| ms.ok()).or(default_ms).filter(|ms| *ms > 0),
            metadata: record.headers.iter().filter(|one| one.name.starts_with(METADATA)).map(copy).collect(),
            correlation_id,
        };
        let is_plain = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
        let rules = [
            (
                record.key.is_some() && command.device == text("device_id"),
                "the key and the header device_id must both name the device",
            ),
            (
                is_plain(&command.name) && !command.name.is_empty() && !command.name.contains(['+', '#']),
                "the header subject must have the command's name, in up to 255 bytes without + and #",
            ),
            (
                !needs_response || command.correlation_id.as_ref().is_some_and(|id| id.len() <= TEXT_BYTES_MAX),
                "response-required needs a correlation-id of up to 255 bytes",
            ),
            (is_plain(&command.content_type), "the header content-type is not a media type"),
            (
                ttl.is_none_or(|ms| ms.is_ok_and(|ms| (0..=LIFETIME_MAX_MS).contains(&ms))),
                "the header ttl must be a number of milliseconds, up to 30 days",
            ),
        ];
        let validity = rules
            .into_iter()
            .try_for_each(|(holds, rule)| Cause::Invalid.unless(holds, rule))
            .and(names::check_device_id(&command.device));
        (command, validity)
    }

    /// Returns the record that passes the command on to an edge, with what is left of its lifetime.
    pub(super) fn for_edge(&self, tenant: &str, left_ms: u128) -> ProducerRecord {
        let headers = [
            ("device_id", Some(self.device.clone())),
            ("tenant_id", Some(tenant.to_owned())),
            ("subject", Some(self.name.clone())),
            ("content-type", Some(self.content_type.clone()).filter(|text| !text.is_empty())),
            ("ttl", Some(self.lifetime_ms.map_or(0, |_| left_ms).to_string())),
            ("correlation-id", self.correlation_id.clone()),
            ("response-required", (!self.request_id.is_empty()).then(|| "true".to_owned())),
        ];
        let headers = headers
            .into_iter()
            .filter_map(|(name, value)| Some(Header::new(name, value?)))
            .chain(self.metadata.clone());
        ProducerRecord {
            headers: headers.collect(),
            ..ProducerRecord::default().key(self.device.clone()).value(self.payload.clone())
        }
    }

    /// Returns the failure notification, if the application can get one.
    pub(super) fn failure(
        &self,
        topics: &TopicTemplate,
        tenant: &str,
        error: &DeviceError,
        now_ms: i64,
    ) -> Option<ProducerRecord> {
        let id =
            self.correlation_id.clone().filter(|_| !self.request_id.is_empty() || error.cause == Cause::Invalid)?;
        let mut record = response_record(topics, tenant, &self.device, id, error.cause as u16).value(error.to_json());
        record.headers.extend_from_slice(&self.metadata);
        Some(record.header("content-type", FAILURE_NOTIFICATION.to_owned()).header("creation-time", now_ms.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_correlation_id_returns_from_a_path_or_a_topic() {
        assert_eq!(request_id("abc-1"), "205abc-1");
        for id in ["abc-1", "a/b+#?% ü", &"x".repeat(255)] {
            assert!(!request_id(id).contains(['/', '+', '#', '?', '%', ' ']));
            assert_eq!(correlation_id(&request_id(id)).unwrap(), id);
        }
        assert_eq!(["", "200", "206abc", "20ü", "e"].into_iter().find_map(correlation_id), None);
    }
}
