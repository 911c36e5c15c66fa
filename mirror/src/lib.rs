//! Carries topics from one cluster (the source, often at the edge) to another (the target), at the same offsets.
//!
//! Both ends are spoken to in Kafka's protocol, through `tidemark_client`. The source may be any Kafka-compatible cluster; the target is a
//! Tidemark, because only that appends batches at given offsets (`tidemark_client::wire::mirror` has the requests). Never here: the
//! server.
//!
//! # What it promises
//!
//! * Batches are passed on as they were stored, never decoded and written anew: keys, values, headers, timestamps, codecs, producers and
//!   the ends of transactions are those of the source, byte for byte, and so are their offsets.
//! * Each append names the offset where the copy must end. A repeated request, a restart or a second mirror adds nothing twice.
//! * One mirror process feeds a copy: each gets an epoch from the target, and fences those before it. Producers are refused.
//! * What the source lost before it was copied is said: in the log, in `status` and by `verify`. It is never passed over in silence.
//! * A source that is not the one that was copied stops the copy, and an operator decides.
//!
//! # Where things are
//!
//! ```text
//! run ─── mirror   the loop: begins work, many requests at once          outcome   what follows from each answer
//!           ├─ discovery   which topics there are, and making copies     selection
//!           ├─ align       where a copy goes on: at its own end          history   epochs and gaps of a partition
//!           ├─ partition   what was sent, copied, and is due             gap       transactions that a gap cuts off
//!           └─ reporting   how far the copies are                        report, store   what the target keeps
//! status, verify, promote: what `tidemark mirror` does besides
//! ```
//! One task does all of it, so an edge pays for one. Nothing is kept but at the target: a mirror that starts anywhere asks where its copies
//! end, and goes on there.

mod align;
mod bandwidth;
mod config;
mod discovery;
mod gap;
mod history;
mod latest;
mod links;
mod marker;
mod metrics;
mod mirror;
mod outcome;
mod partition;
mod promote;
mod report;
mod reporting;
mod run;
mod seams;
mod selection;
mod status;
mod store;
mod topic;
mod totals;
mod verify;

pub use bandwidth::Bandwidth;
pub use config::MirrorConfig;
pub use history::Gap;
pub use metrics::{FlowMetrics, Metrics, PartitionMetrics};
pub use promote::{PromoteError, Promotion, promote};
pub use report::Report;
pub use run::{MirrorError, run};
pub use selection::{PatternError, Selection, TopicRule};
pub use status::{CopyStatus, status};
pub use store::StoreError;
pub use totals::Totals;
pub use verify::{Difference, Verified, VerifyError, verify};
