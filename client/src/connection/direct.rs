//! Hands writes to the broker in this process, with the results and the throttling of a connection.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::protocol::Decodable;

use super::Throttle;
use crate::{
    ClientError,
    wire::{
        Call,
        direct::{DirectWrites, StartedWrite, Write},
    },
};

const ADDRESS: &str = "the broker in this process";

#[derive(Clone)]
pub(crate) struct Direct {
    pub(crate) writes: Arc<dyn DirectWrites>,
    pub(crate) throttle: Arc<Throttle>,
}

/// A request without its response. The response is `None` for acks=0.
pub(crate) struct DirectRequest<C: Call> {
    pub(crate) response: BoxFuture<'static, Result<Option<C::Response>, ClientError>>,
    /// See [`StartedWrite::is_placed`].
    pub(crate) is_placed: bool,
}

impl Direct {
    /// Starts a request at once, unless the client must first wait for its quota.
    pub(crate) fn start<C: Call>(self, version: i16, request: Write) -> DirectRequest<C> {
        let attempt = match self.throttle.ahead() {
            None => Ok(self.hand_over(version, request)),
            Some(_) => Err(request),
        };
        let is_placed = matches!(&attempt, Ok(Ok(started)) if started.is_placed);
        let response = Box::pin(async move {
            let started = match attempt {
                Ok(started) => started?,
                Err(request) => {
                    self.throttle.over().await;
                    self.hand_over(version, request)?
                }
            };
            let body = Some(started.response.await.map_err(lost)?).filter(|body| !body.is_empty());
            let response = body.map(|mut body| C::Response::decode(&mut body, version)).transpose();
            let response = response.map_err(|error| lost(error.to_string()))?;
            Ok(response.inspect(|response| self.throttle.extend(C::throttle_time_ms(version, response))))
        });
        DirectRequest { response, is_placed }
    }

    fn hand_over(&self, version: i16, request: Write) -> Result<StartedWrite, ClientError> {
        self.writes.start(version, request).inspect(|started| self.throttle.extend(started.throttle_ms)).map_err(lost)
    }
}

fn lost(cause: String) -> ClientError {
    ClientError::Disconnected { address: ADDRESS.to_owned(), cause }
}
