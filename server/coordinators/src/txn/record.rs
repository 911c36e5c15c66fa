//! The records of `__transaction_state`: Kafka's `TransactionLogKey` v0 and `TransactionLogValue` v0–1.

use super::{
    message::ProducerIdentity,
    state::TransactionState,
    transaction::{NO_EPOCH, NO_PRODUCER_ID, TopicPartitions, Transaction},
    version::TransactionVersion,
};
use crate::coordinator::{Reader, RecordError, Writer};

const KEY: &str = "a key";
const VALUE: &str = "a transaction's value";
const KEY_VERSION: i16 = 0;
const NEWEST: i16 = 1;
const FLEXIBLE_SINCE: i16 = 1;
const PREVIOUS_PRODUCER_ID: u32 = 0;
const NEXT_PRODUCER_ID: u32 = 1;
const CLIENT_VERSION: u32 = 2;

/// Encodes the key for a transactional id.
///
/// # Errors
/// Fails if the id is too long.
pub(super) fn encode_key(transactional_id: &str) -> Result<Vec<u8>, RecordError> {
    let mut writer = Writer::new(KEY_VERSION, false);
    writer.string(Some(transactional_id), "the transactional id")?;
    Ok(writer.out)
}

/// Decodes a key into its transactional id.
///
/// # Errors
/// Fails if the key is truncated or of another kind.
pub(super) fn decode_key(bytes: &[u8]) -> Result<String, RecordError> {
    let mut reader = Reader::new(bytes, KEY);
    match reader.i16()? {
        KEY_VERSION => reader.string(),
        version => Err(RecordError::Version { what: KEY, version }),
    }
}

/// Encodes a transaction for this level of `transaction.version`.
///
/// # Errors
/// Fails if a topic name or the topic list is too long.
pub(super) fn encode_value(transaction: &Transaction, level: TransactionVersion) -> Result<Vec<u8>, RecordError> {
    let flexible = level.has_flexible_records();
    let mut writer = Writer::new(if flexible { NEWEST } else { 0 }, flexible);
    writer.i64(transaction.producer.id);
    writer.i16(transaction.producer.epoch);
    writer.i32(transaction.timeout_ms);
    writer.i8(transaction.state.id());
    if transaction.state == TransactionState::Empty {
        writer.null_count();
    } else {
        writer.count(transaction.partitions.len(), "the list of topics")?;
        for (topic, partitions) in &transaction.partitions {
            writer.string(Some(topic), "a topic's name")?;
            writer.count(partitions.len(), "a list of partitions")?;
            partitions.iter().for_each(|partition| writer.i32(*partition));
            writer.tagged(&[]);
        }
    }
    writer.i64(transaction.update_ms);
    writer.i64(transaction.start_ms);
    let (previous, next) = (transaction.previous_producer_id.to_be_bytes(), transaction.next_producer_id.to_be_bytes());
    let version = transaction.version.0.to_be_bytes();
    let tagged: [(bool, (u32, &[u8])); 3] = [
        (transaction.previous_producer_id != NO_PRODUCER_ID, (PREVIOUS_PRODUCER_ID, &previous)),
        (transaction.next_producer_id != NO_PRODUCER_ID, (NEXT_PRODUCER_ID, &next)),
        (transaction.version != TransactionVersion::CLASSIC, (CLIENT_VERSION, &version)),
    ];
    let present: Vec<(u32, &[u8])> =
        tagged.into_iter().filter(|(is_present, _)| *is_present).map(|(_, field)| field).collect();
    writer.tagged(&present);
    Ok(writer.out)
}

/// Decodes a transaction.
///
/// # Errors
/// Fails if the value is truncated, malformed or inconsistent.
pub(super) fn decode_value(bytes: &[u8]) -> Result<Transaction, RecordError> {
    let (mut reader, _) = Reader::of_value(bytes, VALUE, NEWEST, FLEXIBLE_SINCE)?;
    let producer = ProducerIdentity { id: reader.i64()?, epoch: reader.i16()? };
    let timeout_ms = reader.i32()?;
    let state =
        TransactionState::of_id(reader.i8()?).ok_or(RecordError::Impossible("the transaction state is unknown"))?;
    let mut partitions = TopicPartitions::new();
    for _ in 0..reader.nullable_count()?.unwrap_or(0) {
        let topic = reader.string()?;
        let of_topic = partitions.entry(topic).or_default();
        for _ in 0..reader.count()? {
            of_topic.insert(reader.i32()?);
        }
        reader.tagged(|_, _| ())?;
    }
    let (update_ms, start_ms) = (reader.i64()?, reader.i64()?);
    let (mut previous_producer_id, mut next_producer_id) = (Some(NO_PRODUCER_ID), Some(NO_PRODUCER_ID));
    let mut version = Some(TransactionVersion::CLASSIC.0);
    reader.tagged(|tag, value| {
        let number = || value.try_into().ok().map(i64::from_be_bytes);
        match tag {
            PREVIOUS_PRODUCER_ID => previous_producer_id = number(),
            NEXT_PRODUCER_ID => next_producer_id = number(),
            CLIENT_VERSION => version = value.try_into().ok().map(i16::from_be_bytes),
            _ => {}
        }
    })?;
    let (Some(previous_producer_id), Some(next_producer_id), Some(version)) =
        (previous_producer_id, next_producer_id, version)
    else {
        return Err(reader.malformed());
    };
    let version = TransactionVersion(version);
    Ok(Transaction {
        producer,
        last_epoch: NO_EPOCH,
        previous_producer_id,
        next_producer_id,
        timeout_ms,
        state,
        partitions,
        start_ms,
        update_ms,
        version,
    })
}
