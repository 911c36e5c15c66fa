//! Share groups (KIP-932) on their coordinator: the members, and the stored state of each partition. The module `queue`
//! runs on the partitions' leaders, and decides what that state is.
//!
//! A change is applied when it is appended, and answered when it is committed. If its outcome is unknown, the whole
//! shard is loaded again.

mod accepted;
mod assign;
mod deleted_at;
mod group;
mod members;
mod provisional;
mod record;
mod requests;
mod settings;
mod transfer;

pub(super) use accepted::AcceptedKey;
pub use deleted_at::DeletedAt;
pub(super) use group::Group;
pub use group::{PartitionId, StoredStart};
pub use members::{ShareHeartbeat, ShareMember};
pub(super) use record::ShareKey;
pub(super) use settings::SettingsByGroup;
pub use settings::ShareSettings;
pub use settings::{ShareGroupConfig, ShareNumbers};
