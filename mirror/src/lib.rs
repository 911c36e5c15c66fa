//! Mirrors topics from one cluster (the source, often at the edge) to another (the target).
//!
//! The mirror reaches both clusters through `tidemark_client` and does not depend on the server.
//!
//! | module | purpose |
//! | --- | --- |
//! | `exact` | copies batches to a Tidemark at their source offsets |
//! | `relay`, `flow` | copy records to any Kafka in transactions, with their settings, ACLs and group offsets |
//! | `mm2` | MirrorMaker 2's properties file, record formats and stored offsets |
//! | `failover` | `promote`, `reverse` and `resume` |
//! | `verify`, `status` | compare copies with their sources, and show their state |
//! | `store` | the state of exact mode at the target: `history`, `report`, `group_offsets`, `copy_names`, `limit` |
//! | `selection`, `settings` | which topics and topic settings are mirrored |
//! | `bandwidth`, `metrics` | the bandwidth limit and the metrics |

mod bandwidth;
mod config;
mod copy_names;
mod exact;
mod failover;
mod flow;
mod group_offsets;
mod history;
mod limit;
mod lookup;
mod metrics;
mod mm2;
mod permission;
mod relay;
mod report;
mod selection;
mod settings;
mod status;
mod store;
mod system;
mod verify;

pub use bandwidth::Bandwidth;
pub use config::MirrorConfig;
pub use exact::{MirrorError, run};
pub use failover::{FailoverError, GroupOutcome, Promotion, Resumption, Reversal, promote, resume, reverse};
pub use flow::{
    config::FlowConfig,
    error::FlowError,
    mode::{Mode, run_with_mode},
    plan::{Plan, TopicAction, TopicPlan, plan},
    run::run_file,
};
pub use history::Gap;
pub use limit::{Limit, set_limit};
pub use metrics::{FlowMetrics, Metrics, PartitionMetrics};
pub use mm2::{
    adopt::{Adoption, adopt},
    file::MirrorMakerFile,
    properties::{KeyReport, KeyUse},
};
pub use relay::seek::{SeekOffset, seek};
pub use report::Report;
pub use selection::{PatternError, Selection, TopicRule};
pub use status::{CopyStatus, status};
pub use store::StoreError;
pub use verify::{Difference, VerifyError, VerifyReport, verify};

/// Receives a line that describes what a long operation is doing at the moment.
pub type Progress<'a> = &'a (dyn Fn(&str) + Sync);
