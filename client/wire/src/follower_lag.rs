//! The lag of followers, which a leader reports in a tagged field of Tidemark's own. Kafka's clients skip unknown tags.
//!
//! ```text
//! of each follower: broker i32, records i64, milliseconds i64              big endian; -1: not known
//! ```

use tidemark_record::FieldReader;

/// The tag in a partition of a DescribeLogDirs response. It is far above the tags that Kafka assigns.
pub const TAG: i32 = 10_001;
const ENTRY_LEN: usize = 20;

/// The lag of one follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerLag {
    /// The follower's broker id.
    pub broker: i32,
    /// The number of records that the follower lacks, if it is known.
    pub records: Option<i64>,
    /// Milliseconds since the follower last had all committed records, or `None` if it never had.
    pub caught_up_ms: Option<i64>,
}

/// Encodes the field.
pub fn encode(lags: &[FollowerLag]) -> Vec<u8> {
    let mut out = Vec::with_capacity(lags.len() * ENTRY_LEN);
    for lag in lags {
        out.extend(lag.broker.to_be_bytes());
        out.extend(lag.records.unwrap_or(-1).to_be_bytes());
        out.extend(lag.caught_up_ms.unwrap_or(-1).to_be_bytes());
    }
    out
}

/// Decodes the field and ignores an incomplete last entry.
pub fn decode(bytes: &[u8]) -> Vec<FollowerLag> {
    let known = |number: i64| (number >= 0).then_some(number);
    let one = |entry: &[u8; ENTRY_LEN]| {
        let mut entry = FieldReader::new(entry);
        Some(FollowerLag { broker: entry.int()?, records: known(entry.long()?), caught_up_ms: known(entry.long()?) })
    };
    bytes.as_chunks().0.iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_round_trips_and_invalid_input_is_rejected() {
        let lags = [
            FollowerLag { broker: 2, records: Some(7), caught_up_ms: Some(3100) },
            FollowerLag { broker: 3, records: None, caught_up_ms: None },
        ];
        let bytes = encode(&lags);
        assert_eq!(decode(&bytes), lags);
        for len in 0..bytes.len() {
            assert_eq!(decode(&bytes[..len]), lags[..len / ENTRY_LEN]);
        }
    }
}
