//! One line of a history. `read` and `write` convert it from and to JSON.

use super::settings::Settings;

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The index of the line, which increases.
    pub index: u64,
    /// Monotonic nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The recorded event.
    pub event: Event,
}

/// An event in the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The clients' settings, which precede the first operation.
    Run(Settings),
    /// A client started or completed an operation.
    Operation(Operation),
    /// A fault begins or ends.
    Fault {
        /// The kind of fault, such as `leader kill`.
        kind: String,
        /// Begin or end.
        state: State,
        /// The details of the fault.
        detail: String,
    },
    /// The final phase begins, or has ended in time: all keys were read to their ends.
    Final(State),
    /// The replicas of a key were compared, and differ.
    Divergence {
        /// The key.
        key: String,
        /// The target and the parameters of the fault.
        detail: String,
    },
}

/// The start or end of a fault or phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The start.
    Begin,
    /// The end.
    End,
}

/// Begin or outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The operation starts.
    Invoke,
    /// The operation succeeded.
    Ok,
    /// The operation certainly had no effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// The type of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Function {
    /// Sends values.
    Send,
    /// Polls.
    Poll,
    /// Sends and polls in a transaction.
    Txn,
    /// Chooses the keys to poll.
    Assign,
    /// Lets a consumer group assign the keys.
    Subscribe,
    /// Commits group offsets.
    Commit,
    /// Asks for offsets: LATEST, last stable, committed.
    Offsets,
    /// Moves a log's start: DeleteRecords, retention that was set.
    Delete,
    /// The client is dropped as if its process had died.
    Crash,
}

/// One client's operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// One producer and one consumer; retired after an unknown result.
    pub process: u32,
    /// The client's name and version. It may be empty after the first line of a process.
    pub client: String,
    /// Begin or outcome.
    pub kind: Kind,
    /// The type of operation.
    pub function: Function,
    /// The steps of the operation. In an invocation they lack their results.
    pub ops: Vec<MicroOp>,
    /// The client's error message.
    pub error: Option<String>,
    /// The index of the invocation line. It is optional for a process that runs one operation at a time.
    pub invoke: Option<u64>,
    /// The partitions that the group assigned or revoked during the operation.
    pub rebalances: Vec<String>,
}

/// Values by key, in the reported order.
pub type ByKey<T> = Vec<(String, T)>;

/// A part of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MicroOp {
    /// One value to one key.
    Send {
        /// `topic-partition`.
        key: String,
        /// The value, which is unique in the history.
        value: u64,
        /// The offset, if the client reported one.
        offset: Option<i64>,
    },
    /// The records that a poll returned.
    Poll(ByKey<Vec<PolledRecord>>),
    /// High watermarks that came with a poll.
    HighWatermark(ByKey<i64>),
    /// The response to LATEST at read_uncommitted; an invoke has None.
    Latest(ByKey<Option<i64>>),
    /// The response to LATEST at read_committed; an invoke has None.
    LastStable(ByKey<Option<i64>>),
    /// Group offsets to commit.
    Commit(String, ByKey<i64>),
    /// Committed group offsets as fetched; None: there is none, or an invoke.
    Committed(String, ByKey<Option<i64>>),
    /// New log starts.
    LogStart(ByKey<i64>),
}

/// A record as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolledRecord {
    /// The offset.
    pub offset: i64,
    /// The record's value.
    pub value: u64,
    /// How the key, headers or bytes differ from what was sent, if they do.
    pub flaw: Option<String>,
}
