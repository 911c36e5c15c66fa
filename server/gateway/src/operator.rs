//! Decides how long the request of an operator runs.

use std::future::pending;

use futures_util::{FutureExt, future::select};
use tokio::sync::oneshot;

use crate::LocalBroker;

/// What an operator has asked for.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum OperatorWork {
    /// It ends when the client leaves.
    Read,
    /// It ends when the broker has to give it up, but is completed if only the client leaves.
    Change,
    /// It ends in both cases, because it acts on a device and then waits for a long time.
    Command,
}

impl OperatorWork {
    /// Returns the result of `work`, or `None` if it has ended early. `respond` closes when the client leaves.
    pub async fn run<T: Send, R: Send>(
        self,
        broker: &dyn LocalBroker,
        respond: &mut oneshot::Sender<R>,
        work: impl Future<Output = T> + Send,
    ) -> Option<T> {
        let mut result = None;
        let (left, work) = (respond.closed().boxed(), work.map(|done| result = Some(done)).boxed());
        match self {
            Self::Read => drop(select(left, work).await),
            Self::Change => broker.unless_given_up(left, work).await,
            Self::Command => drop(select(left, broker.unless_given_up(pending().boxed(), work)).await),
        }
        result
    }
}
