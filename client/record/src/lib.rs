//! Kafka's v2 record batches: header, checksum, lazy record parsers, codecs with size limits, and a builder.
//!
//! The broker and the client share this crate, which does no I/O. Every length from the input is checked against the
//! remaining bytes before memory is allocated for it.
//!
//! The format is that of Kafka's `DefaultRecordBatch` and `DefaultRecord` (KIP-98, KIP-534).

pub mod batch;
pub mod builder;
pub mod compression;
pub mod decoder;
pub mod dedup;
pub mod fields;
pub mod fuzz;
pub mod inflate;
pub mod marker;
pub mod record;
pub mod stream;
pub mod varint;

pub use batch::{Attributes, BatchError, BatchHeader, HEADER_LEN, TimestampType};
pub use builder::BatchBuilder;
pub use compression::{Compression, CompressionError};
pub use decoder::{BatchDecoder, RecordHead};
pub use fields::FieldReader;
pub use marker::{EndTransactionMarker, TransactionResult};
pub use record::{Header, Record, RecordError, Records};
pub use stream::{RecordOutline, RecordStream, StreamError};
