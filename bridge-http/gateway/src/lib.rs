//! The parts of a gateway that do not depend on its protocol. A gateway, such as the HTTP bridge, serves callers that
//! have no Kafka client.
//!
//! A gateway has no users and no ACLs of its own. Its [`Host`] checks each credential, and [`Sessions`] keeps a client
//! that is connected as the caller, so the brokers decide what the caller may do. The readers of one session share
//! their waiting fetches. [`MemoryBudget`] bounds what all callers hold together, and a [`Reading`] stays within it.
//! [`Attempts`] and [`Progress`] find the writes that a caller repeats, and [`Expired`] those that retention may delete.
//!
//! A gateway with too many callers for that runs inside a broker, and uses [`tidemark_server_gateway`].

mod attempts;
pub mod embedded;

mod passthrough;

mod progress;
mod reading;
mod retention;
mod session;
mod sessions;

pub use attempts::{Attempt, Attempts, PartitionCounts};
pub use tidemark_server_gateway::{
    ANONYMOUS, AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure,
    Logins, MemoryBudget, OutOfMemory, Peers, Reservation, Tls, Unverified,
};

pub use passthrough::PassthroughLogins;
pub use progress::{CONCURRENT_PARTITIONS, Progress, SequenceError};
pub use reading::{Reading, ReadingError, exactly};
pub use retention::Expired;
pub use session::Session;
pub use sessions::{Denial, Sessions};
