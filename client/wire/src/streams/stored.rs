//! The values that `__consumer_offsets` holds for a streams group: its epochs, its topology, and one for each member.

use super::{heartbeat::Endpoint, topology::KeyValue};
use crate::{
    fields::{Reader, RecordError},
    own_message::{Fields, fields},
};

const VERSION: i16 = 0;
const WHAT: &str = "a record of a streams group";

fields! {
    /// The state of a group beside its members.
    Epochs {
        /// The group epoch.
        epoch: i32,
        /// A hash of all that an assignment depends on. The epoch rises when it changes.
        inputs_hash: i64,
        /// The epoch that the targets are for.
        assignment_epoch: i32,
        /// The member that has asked all others to stop.
        shutdown_by: Option<String>,
    }

    /// A stream thread.
    Member {
        /// The id of a static member.
        instance_id: Option<String>,
        /// The rack.
        rack_id: Option<String>,
        /// The client id.
        client_id: String,
        /// The client's address.
        client_host: String,
        /// How long it may take to give up tasks.
        rebalance_timeout_ms: i32,
        /// The version of the application that it runs.
        topology_epoch: i32,
        /// The process.
        process_id: String,
        /// The address for interactive queries.
        endpoint: Option<Endpoint>,
        /// The settings `client.tag.*`.
        client_tags: Vec<KeyValue>,
        /// The member epoch.
        epoch: i32,
        /// The epoch before it, which the member still has if a response was lost.
        previous_epoch: i32,
        /// The tasks that it is to have, in ascending order.
        target: Vec<Task>,
        /// The tasks that it has, in ascending order.
        held: Vec<HeldTask>,
    }

    /// An active task or a standby task.
    #[derive(Copy, PartialOrd, Ord, Hash)]
    Task {
        /// The index of the subtopology. The topology changes only while the group is empty.
        subtopology: u16,
        /// The partition.
        partition: i32,
        /// Whether the member only keeps a copy of the state.
        is_standby: bool,
    }

    /// A task that a member has.
    #[derive(Copy)]
    HeldTask {
        /// The task.
        task: Task,
        /// The member epoch in which it got the task.
        since_epoch: i32,
        /// Whether it has been told to give the task up.
        is_revoked: bool,
    }
}

/// Encodes a value after its version.
///
/// # Errors
/// A text or a list is too long.
pub fn encode(value: &impl Fields) -> Result<Vec<u8>, RecordError> {
    let mut bytes = VERSION.to_be_bytes().to_vec();
    value.encode(&mut bytes, VERSION).map_err(|_| RecordError::TooLong(WHAT))?;
    Ok(bytes)
}

/// Decodes what [`encode`] wrote.
///
/// # Errors
/// The value is malformed or has a newer version.
pub fn decode<T: Fields>(bytes: &[u8]) -> Result<T, RecordError> {
    let (reader, version) = Reader::of_value(bytes, WHAT, VERSION, 0)?;
    T::decode(&mut reader.rest(), version).map_err(|_| reader.malformed())
}
