//! The requests between a mirror and a Tidemark. Kafka has no requests that preserve source offsets or tie a topic to a
//! mirror.
//!
//! Brokers do not list these requests in ApiVersions, because some clients fail on unknown keys. Instead, a mirror
//! sends the tag [`TAG`] in a DescribeCluster request, and a broker that supports them responds with the same tag
//! ([`encode`]). Kafka's brokers skip unknown tags, and no other client sends this one.
//!
//! ```text
//! MirrorAppend     appends batches as stored at their source offsets, if the partition ends where the mirror says
//! AlterMirrors     makes the copy of a topic, takes it over from another process, stops and promotes it (controller)
//! DescribeMirrors  which topics are copies, of what, and how they stand (any broker)
//! DigestBatches    digests a range of offsets, for comparing a copy with its source (partition leader)
//! ReportMirrored   reports to the source how far a topic is copied (controller)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use tidemark_record::FieldReader;
use uuid::Uuid;

use super::own_message::{exchanges, fields};

/// The tag in a DescribeCluster request and response. It is far above the tags that Kafka assigns.
pub const TAG: i32 = 10_003;

fields! {
    /// Appends to copies, each partition independently. The response is sent when all batches are committed.
    MirrorAppendRequest {
        /// Each partition may appear once.
        partitions: Vec<MirrorAppendPartition>,
    }

    /// The batches for one partition.
    MirrorAppendPartition {
        /// The copy's topic, at the target.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// The epoch that AlterMirrors gave the mirror process.
        mirror_epoch: i32,
        /// The log end offset that the partition must have.
        expected_end: i64,
        /// Whole batches with their source offsets. If it is empty, the request only queries the log end offset.
        records: Bytes,
    }

    /// The response to MirrorAppend.
    MirrorAppendResponse {
        /// In the order of the request.
        partitions: Vec<MirrorAppendedPartition>,
    }

    /// The result for one partition.
    MirrorAppendedPartition {
        /// The copy's topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// Kafka's error code. OFFSET_OUT_OF_RANGE (1) means that the partition has another log end offset.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The current log end offset, also after an error, or -1 if this broker does not know it.
        log_end_offset: i64,
    }

    /// Changes the mirroring state of topics.
    AlterMirrorsRequest {
        /// Each topic may appear once.
        topics: Vec<AlterMirror>,
        /// How long the controller may take.
        timeout_ms: i32,
    }

    /// The change for one topic.
    AlterMirror {
        /// Its name at the target.
        topic: String,
        /// One of the constants below.
        action: i8,
        /// The epoch that the caller last saw, or 0 for a missing topic. [`CLAIM`] also accepts -1 for any epoch.
        mirror_epoch: i32,
        /// For [`STOP`]: the reason.
        reason: Option<String>,
        /// For [`CLAIM`]: the id of the source cluster.
        source_cluster_id: String,
        /// For [`CLAIM`]: the source topic's id, or nil if its cluster has no topic ids.
        source_topic_id: Uuid,
        /// For [`CLAIM`]: the source topic's name.
        source_topic: String,
        /// For [`CLAIM`]: the source topic's partition count.
        partitions: i32,
        /// For [`CLAIM`]: the settings with which a new copy is created.
        configs: Vec<MirrorConfig>,
    }

    /// A topic's setting.
    MirrorConfig {
        /// Kafka's key.
        name: String,
        /// The value.
        value: String,
    }

    /// The response to AlterMirrors.
    AlterMirrorsResponse {
        /// In the order of the request.
        topics: Vec<MirroredTopic>,
    }

    /// Asks which topics are copies.
    DescribeMirrorsRequest {
        /// The topics to describe, or an empty list for all.
        topics: Vec<Name>,
    }

    /// A name.
    Name {
        /// The name.
        name: String,
    }

    /// The response to DescribeMirrors.
    DescribeMirrorsResponse {
        /// The copies, sorted by name.
        topics: Vec<MirroredTopic>,
    }

    /// A current or former copy.
    MirroredTopic {
        /// Its name at the target.
        topic: String,
        /// Kafka's error code. After an error, the other fields are empty.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// Its id at the target.
        topic_id: Uuid,
        /// Its partitions at the target.
        partitions: i32,
        /// The id of the source cluster.
        source_cluster_id: String,
        /// The source topic's id, or nil if its cluster has no topic ids.
        source_topic_id: Uuid,
        /// The source topic's name.
        source_topic: String,
        /// The epoch of the mirror process that feeds it.
        mirror_epoch: i32,
        /// One of the constants below.
        state: i8,
        /// For [`STOPPED`]: the reason.
        reason: Option<String>,
        /// For a new copy: the settings of the source that the target rejected.
        configs_left_out: Vec<Name>,
    }

    /// Requests the digest of a range of committed offsets; see [`crate::batch_digest`].
    DigestBatchesRequest {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
        /// The first offset of the range.
        first_offset: i64,
        /// The offset after the range.
        next_offset: i64,
        /// What is subtracted from the base offset of each batch before it is digested.
        shift: i64 [since 1],
    }

    /// The digest of the range, or of its beginning.
    DigestBatchesResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The base offset of the first digested batch, or -1.
        base_offset: i64,
        /// The offset after the digested range.
        next_offset: i64,
        /// The SHA-256 digest.
        digest: Bytes,
    }

    /// Reports how far a topic is copied.
    ReportMirroredRequest {
        /// The topic's id at the source.
        topic_id: Uuid,
        /// The partitions in order, starting with partition 0. Missing ones count as not copied.
        partitions: Vec<MirroredOffset>,
    }

    /// How far one partition is copied.
    MirroredOffset {
        /// The first offset that is not copied yet.
        next_offset: i64,
    }

    /// The result of a report.
    ReportMirroredResponse {
        /// Kafka's error code.
        error_code: i16,
    }
}

exchanges! {
    30001 "MirrorAppend" up to 1: MirrorAppendRequest => MirrorAppendResponse;
    30002 "AlterMirrors": AlterMirrorsRequest => AlterMirrorsResponse;
    30003 "DescribeMirrors": DescribeMirrorsRequest => DescribeMirrorsResponse;
    30004 "DigestBatches" up to 1: DigestBatchesRequest => DigestBatchesResponse;
    30005 "ReportMirrored": ReportMirroredRequest => ReportMirroredResponse;
}

/// From this version of MirrorAppend on, a broker sends an empty frame twice a second while the request is arriving. The
/// mirror can then tell a slow link from a dead one, however much the link buffers.
pub const PROGRESS_NOTICES_SINCE: i16 = 1;

/// Returns whether the sender of a request expects progress notices. `start` begins with the API key.
pub fn expects_progress_notices(start: &[u8]) -> bool {
    let mut fields = FieldReader::new(start);
    fields.be() == Some(MirrorAppendRequest::KEY) && fields.be() >= Some(PROGRESS_NOTICES_SINCE)
}

/// A mirror process claims the topic, which is created if it does not exist.
pub const CLAIM: i8 = 0;
/// The mirror process cannot continue.
pub const STOP: i8 = 1;
/// A promotion begins, and the mirror is fenced.
pub const PROMOTE: i8 = 2;
/// The source's transactions have been ended, so producers may write.
pub const PROMOTED: i8 = 3;
/// Starts a failback: the topic refuses producers and becomes a copy of the given source.
pub const REVERSE: i8 = 4;
/// Ends the preparation of a failback: a mirror process may claim the topic.
pub const REVERSED: i8 = 5;
/// Replaces a copy with an empty one that has the same name and settings, and the given source and partitions.
pub const RECREATE: i8 = 6;

/// A mirror process feeds the topic.
pub const MIRRORING: i8 = 0;
/// Mirroring has stopped until an operator decides.
pub const STOPPED: i8 = 1;
/// Mirroring has ended, but producers are still refused.
pub const PROMOTING: i8 = 2;
/// The topic is an ordinary topic.
pub const WRITABLE: i8 = 3;
/// A failback is being prepared.
pub const REVERSING: i8 = 4;
/// The copy is ready for a mirror process to claim it.
pub const WAITING: i8 = 5;

/// The API key and the first and last supported version of each request.
pub const VERSIONS: [(i16, i16, i16); 5] = [
    (MirrorAppendRequest::KEY, 0, PROGRESS_NOTICES_SINCE),
    (AlterMirrorsRequest::KEY, 0, 0),
    (DescribeMirrorsRequest::KEY, 0, 0),
    (DigestBatchesRequest::KEY, 0, 1),
    (ReportMirroredRequest::KEY, 0, 0),
];

/// Encodes the tag of a response: the key and the first and last version of each request, two bytes each.
pub fn encode(versions: &[(i16, i16, i16)]) -> Vec<u8> {
    versions.iter().flat_map(|(key, first, last)| [key, first, last]).flat_map(|number| number.to_be_bytes()).collect()
}

/// Decodes the tag and ignores an incomplete last entry.
pub fn decode(bytes: &[u8]) -> Vec<(i16, i16, i16)> {
    let mut fields = FieldReader::new(bytes);
    std::iter::from_fn(|| Some((fields.be()?, fields.be()?, fields.be()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode_answer, encode_request};

    #[test]
    fn the_requests_that_a_broker_serves_are_read_and_no_more() {
        let bytes = encode(&VERSIONS);
        assert_eq!(decode(&bytes), VERSIONS);
        for len in 0..bytes.len() {
            assert_eq!(decode(&bytes[..len]), VERSIONS[..len / 6]);
        }
    }

    #[test]
    fn a_response_is_read_back_and_one_that_is_cut_off_is_refused() {
        use kafka_protocol::protocol::Encodable;
        let partition = MirrorAppendedPartition {
            topic_id: Uuid::from_u128(3),
            partition: 2,
            error_code: 1,
            error_message: Some("it ends elsewhere".to_owned()),
            log_end_offset: 77,
        };
        let response = MirrorAppendResponse { partitions: vec![partition.clone(), partition] };
        let mut bytes = vec![0];
        response.encode(&mut bytes, 0).unwrap();
        assert_eq!(bytes.len(), 1 + response.compute_size(0).unwrap());
        let read = |len: usize| decode_answer::<MirrorAppendRequest>(0, Bytes::copy_from_slice(&bytes[..len]));
        assert_eq!(read(bytes.len()).unwrap(), response);
        assert!((0..bytes.len()).all(|len| read(len).is_err()));
    }

    #[test]
    fn the_computed_size_matches_the_encoding() {
        let records = Bytes::from_static(b"batches");
        let partition = MirrorAppendPartition { expected_end: 7, records, ..MirrorAppendPartition::default() };
        let frame = encode_request("mirror", 0, &MirrorAppendRequest { partitions: vec![partition] }).unwrap();
        let len = u32::from_be_bytes(*frame.first_chunk().unwrap());
        assert_eq!(frame.len(), 4 + len as usize);
    }
}
