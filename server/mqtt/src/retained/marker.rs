//! The header by which the broker recognises the retained messages that it has accepted.
//!
//! Its value is a keyed digest of the topic's id, the name and the payload, followed by the scope of a device's tenant. A
//! Kafka producer cannot make one, and it is void in a copy of the record.

use bytes::Bytes;
use tidemark_client::{Header, Record, Rows};
use tidemark_server_gateway::digest;
use uuid::Uuid;

use crate::message::{self, Message};

pub(crate) const HEADER: &str = "mqtt-retain-proof";
/// The row with the key of the digest.
pub(super) const SECRET_KEY: &str = "\u{1}secret";
const DIGITS: usize = 16;

/// Makes and checks the headers of one topic.
pub(super) struct Marker {
    secret: Bytes,
    topic_id: Uuid,
}

impl Marker {
    pub fn of(rows: &Rows, topic_id: Uuid) -> Option<Self> {
        Some(Self { secret: rows.get(SECRET_KEY)?.clone(), topic_id })
    }

    fn value(&self, scope: &str, name: &str, payload: &[u8]) -> String {
        let proof =
            digest(&[&self.secret, self.topic_id.as_bytes(), scope.as_bytes(), &[0], name.as_bytes(), &[0], payload]);
        format!("{:0DIGITS$x}{scope}", proof as u64)
    }

    pub fn header(&self, scope: &str, message: &Message) -> Header {
        Header::new(HEADER, self.value(scope, &message.content.name, &message.content.payload))
    }

    /// Returns the scope and the name of a record that is a retained message.
    pub fn check<'a>(&self, record: &'a Record) -> Option<(&'a str, &'a str)> {
        let value =
            str::from_utf8(record.headers.iter().rfind(|header| header.name == HEADER)?.value.as_ref()?).ok()?;
        let (scope, name) = (value.get(DIGITS..)?, message::name_of(record)?);
        (self.value(scope, name, record.value.as_deref()?) == value).then_some((scope, name))
    }
}
