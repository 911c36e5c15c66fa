//! Carries forwarded client requests to another broker and back. `api` decides which requests are forwarded.
//!
//! A response is a status byte followed by the response body or the error.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;

use super::{kind::Kind, links::Links, peer_service::ResponseFuture};
use crate::{
    api::{BrokerServices, Forward, ForwardError, ForwardFuture, handle_forwarded},
    transport::{Caller, Lane},
};

const ANSWERED: u8 = 0;
const NOT_CONTROLLER: u8 = 1;
const REFUSED: u8 = 2;
const NO_LEADER: i32 = -1;

impl Forward for Links {
    fn forward(&self, to: i32, frame: Bytes) -> ForwardFuture {
        let called = self.call(to, Lane::Bulk, Kind::Forward, frame);
        Box::pin(async move {
            let response = called.await.map_err(|error| ForwardError::Unreachable(error.to_string()))?;
            decode(&response)
        })
    }
}

/// Handles a forwarded request.
pub(super) fn response(broker: Arc<BrokerServices>, from: Caller, frame: Bytes) -> ResponseFuture {
    async move {
        let (how, rest) = match handle_forwarded(&broker, from.broker_id, frame).await {
            Ok(body) => (ANSWERED, body),
            Err(ForwardError::NotController { leader }) => {
                (NOT_CONTROLLER, Bytes::copy_from_slice(&leader.unwrap_or(NO_LEADER).to_be_bytes()))
            }
            Err(error) => (REFUSED, Bytes::from(error.to_string())),
        };
        Ok(vec![Bytes::copy_from_slice(&[how]), rest])
    }
    .boxed()
}

fn decode(response: &Bytes) -> Result<Bytes, ForwardError> {
    let malformed = || ForwardError::Refused("the response is malformed".to_owned());
    let rest = response.get(1..).map(|_| response.slice(1..)).ok_or_else(malformed)?;
    match response.first() {
        Some(&ANSWERED) => Ok(rest),
        Some(&NOT_CONTROLLER) => {
            let leader = rest.first_chunk().map(|id| i32::from_be_bytes(*id)).ok_or_else(malformed)?;
            Err(ForwardError::NotController { leader: Some(leader).filter(|leader| *leader >= 0) })
        }
        Some(&REFUSED) => Err(ForwardError::Refused(String::from_utf8_lossy(&rest).into_owned())),
        _ => Err(malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_decoded_and_malformed_ones_rejected() {
        assert_eq!(decode(&Bytes::from_static(&[0, 7, 8])), Ok(Bytes::from_static(&[7, 8])));
        let leader = |bytes: &'static [u8]| decode(&Bytes::from_static(bytes));
        assert_eq!(leader(&[1, 0, 0, 0, 3]), Err(ForwardError::NotController { leader: Some(3) }));
        assert_eq!(leader(&[1, 255, 255, 255, 255]), Err(ForwardError::NotController { leader: None }));
        assert!(matches!(leader(b"\x02no"), Err(ForwardError::Refused(why)) if why == "no"));
        for bytes in [&[][..], &[1, 0], &[9]] {
            assert!(matches!(decode(&Bytes::copy_from_slice(bytes)), Err(ForwardError::Refused(_))));
        }
    }
}
