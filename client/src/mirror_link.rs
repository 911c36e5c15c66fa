//! Negotiates Tidemark's own requests, and sends the batches of an exact mirror. `admin::mirrors` claims the topics.

use std::{future::Future, time::Duration};

use crate::{
    Client, ClientError,
    cluster::Purpose,
    connection::{Connection, OwnVersions, Reply, own_versions},
    wire::{
        Call,
        mirror::{self, MirrorAppendRequest},
    },
};

pub use crate::wire::mirror::{MirrorAppendPartition, MirrorAppendedPartition};

/// A connection to one broker, for batches that keep the offsets of their source.
#[derive(Debug, Clone)]
pub struct MirrorLink {
    connection: Connection,
    request_timeout: Duration,
    version: i16,
}

impl Client {
    /// Opens an exclusive connection for appending batches to copies.
    ///
    /// # Errors
    /// The connection failed, with [`ClientError::UnsupportedVersion`] if the broker does not support copies.
    pub async fn mirror_link(&self, broker: i32) -> Result<MirrorLink, ClientError> {
        let connection = self.cluster().lend(broker, Purpose::Produce).await?;
        let version = version_served::<MirrorAppendRequest>(&connection).await?;
        if version >= mirror::PROGRESS_NOTICES_SINCE {
            connection.expect_progress_notices();
        }
        Ok(MirrorLink { connection, request_timeout: self.cluster().config.request_timeout, version })
    }
}

impl MirrorLink {
    /// Sends batches immediately, after all earlier ones. The future resolves to one result per partition, in order.
    ///
    /// # Errors
    /// The connection was lost, or too many requests are in flight.
    pub fn append(
        &self,
        partitions: Vec<MirrorAppendPartition>,
    ) -> Result<impl Future<Output = Result<Vec<MirrorAppendedPartition>, ClientError>> + use<>, ClientError> {
        let request = MirrorAppendRequest { partitions };
        let started = self.connection.start_at(Reply::Frame, self.version, &request)?;
        let wait_max = self.request_timeout;
        Ok(async move { Ok(started.response(wait_max).await?.partitions) })
    }

    /// Whether the connection is closed, so that further appends fail.
    pub fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }
}

/// Negotiates the version of one of Tidemark's own requests, which ApiVersions does not list; see [`mirror::TAG`].
///
/// # Errors
/// There is no common version, or the request failed.
pub(crate) async fn version_served<C: Call>(connection: &Connection) -> Result<i16, ClientError> {
    let unsupported = || ClientError::UnsupportedVersion { address: connection.address().to_owned(), api: C::NAME };
    let served = match connection.own_versions().get() {
        Some(served) => served,
        None => {
            let served = ask_versions(connection).await?;
            connection.own_versions().get_or_init(|| served)
        }
    };
    let known = served.iter().find(|(key, ..)| *key == C::KEY);
    let version = known.map(|&(_, first, last)| (first, last.min(C::VERSION_MAX)));
    version.filter(|(first, last)| first <= last).map(|(_, last)| last).ok_or_else(unsupported)
}

async fn ask_versions(connection: &Connection) -> Result<OwnVersions, ClientError> {
    match connection.call(own_versions::request).await {
        // The broker is too old for DescribeCluster.
        Err(ClientError::UnsupportedVersion { .. }) => Ok(Vec::new()),
        response => Ok(own_versions::listed_in(&response?)),
    }
}
