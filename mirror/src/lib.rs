//! Mirrors topics from one cluster (the source, often at the edge) to another (the target).
//!
//! The mirror reaches both clusters through `tidemark_client` and does not depend on the server.
//!
//! A folder imports only those further down in this table.
//!
//! | module | purpose |
//! | --- | --- |
//! | `failover` | `promote`, `reverse` and `resume` |
//! | `verify`, `status` | compare copies with their sources, and show their state |
//! | `route` | copies the matching records of a topic within one cluster |
//! | `mm2` | MirrorMaker 2's properties file, and the takeover from it |
//! | `flow` | runs relay mode with settings, ACLs and group offsets, and chooses the mode of each topic |
//! | `relay` | copies records to any Kafka in transactions |
//! | `exact` | copies batches to a Tidemark at their source offsets |
//! | `store` | the state of exact mode at the target |
//! | `discovery`, `selection`, `settings`, `hold` | for both modes: the topics, their settings, and held records |
//! | `pace`, `fetch_size`, `backoff` | the size of requests and the frequency of polls, by the speed of the link |
//! | `fingerprint`, `retention` | recognise a restored source, and records that the target will not keep |
//! | `log_view`, `health` | read a copy with the offsets of its source; the problems and losses of this process |
//! | `planted` | bugs that the simulation must find |
//! | `history`, `report`, `bandwidth`, `metrics` | gaps, reports, the bandwidth limit and the metrics |

mod backoff;
mod bandwidth;
mod config;
mod discovery;
mod exact;
mod failover;
mod fetch_size;
mod fingerprint;
mod flow;
mod health;
mod history;
mod hold;
mod lifetime;
mod log_view;
mod lookup;
mod metrics;
mod mm2;
mod pace;
mod permission;
mod planted;
mod relay;
mod report;
mod retention;
mod route;
mod selection;
mod settings;
mod status;
mod store;
mod verify;

pub use backoff::pause as reconnect_pause;
pub use bandwidth::Bandwidth;
pub use config::{MirrorConfig, Mode};
pub use exact::{
    CommandLedger, MirrorError, Recovery, Summary, Supervision, WorkReports, await_separate_state, run, run_recovering,
    run_supervised,
};
pub use failover::{
    FailoverError, GroupOutcome, Promotion, PromotionReport, PromotionRules, Resumption, Reversal, promote,
    promote_all, promote_with, resume, resume_continuing, reverse,
};
pub use flow::{
    mode::{run_filtered, run_with_mode},
    plan::{Plan, TopicAction, TopicPlan, plan},
};
pub use health::Findings;
pub use history::Gap;
pub use metrics::{FlowMetrics, Metrics, PartitionMetrics};
pub use mm2::{
    adopt::{Adoption, adopt},
    file::MirrorMakerFile,
    properties::{KeyReport, KeyUse},
    run::run_file,
};
#[cfg(feature = "test-hooks")]
pub use planted::Bug;
pub use relay::{
    config::FlowConfig,
    error::FlowError,
    filter::CopyFilter,
    seek::{SeekOffset, seek},
};
pub use report::{Condition, Report, shown_time};
pub use route::{RouteConfig, RouteInput, RouteProgress, RouteStatus, run_route, run_route_as_job};
pub use selection::{PatternError, Selection, TopicRule};
pub use status::{CopyDetails, CopyStatus, findings, status, status_details};
pub use store::{
    StoreError,
    limit::{Limit, set_limit},
    separate_state,
};
pub use verify::{
    Cause, Difference, OneSided, Verification, VerifyError, VerifyOptions, VerifyReport, verify, verify_with,
};

/// Receives a line that describes what a long operation is doing at the moment.
pub type Progress<'a> = &'a (dyn Fn(&str) + Sync);
