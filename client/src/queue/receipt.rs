//! The receipt of an acquired record, and its form as text.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use tidemark_record::FieldReader;
use uuid::Uuid;

use super::Queue;

const VERSION: u8 = 1;
/// The version, the topic id, the partition, the offset and the token.
const FIELDS_LEN: usize = 1 + 16 + 4 + 8 + 8;
const CHECKSUM_LEN: usize = 5;

/// Names one delivery of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// The random number that holds the lock.
    pub(super) token: i64,
}

impl Queue {
    /// Writes a receipt as 56 characters that are safe in a URL.
    pub fn format_receipt(&self, receipt: &Receipt) -> String {
        let Receipt { topic_id, partition, offset, token } = receipt;
        let fields = [
            &[VERSION][..],
            topic_id.as_bytes(),
            &partition.to_be_bytes(),
            &offset.to_be_bytes(),
            &token.to_be_bytes(),
        ]
        .concat();
        let checksum = digest(&SHA256, &[&fields, self.topic.as_bytes(), b"/", self.group.as_bytes()].concat());
        URL_SAFE_NO_PAD.encode([&fields, &checksum.as_ref()[..CHECKSUM_LEN]].concat())
    }

    /// Reads a receipt. Returns `None` if it is damaged, invented, or of another group or topic.
    pub fn parse_receipt(&self, text: &str) -> Option<Receipt> {
        let mut bytes = [0; FIELDS_LEN + CHECKSUM_LEN];
        URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).ok()?;
        let mut fields = FieldReader::new(&bytes[1..]);
        let receipt =
            Receipt { topic_id: fields.uuid()?, partition: fields.be()?, offset: fields.be()?, token: fields.be()? };
        (self.format_receipt(&receipt) == text).then_some(receipt)
    }
}
