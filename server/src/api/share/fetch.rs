//! Acquires records for ShareFetch and ReceiveRecords, and waits while there are none.

use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::{PartitionResults, open};
use crate::{
    api::{
        RequestContext,
        handlers::fetch::{RESPONSE_BYTES_MAX, WAIT_MAX},
    },
    group::PartitionId,
    metadata::Operation,
    partition::OffsetSpec,
    queue::{Demand, Poll, Session},
    quota::QuotaKind,
};

/// A request for records.
pub(in crate::api) struct ShareFetch<'a> {
    pub context: &'a RequestContext,
    pub group_id: &'a str,
    pub session: Option<&'a Session>,
    /// Where a new queue begins.
    pub start: OffsetSpec,
    pub demand: Demand,
    pub min_bytes: i32,
    pub deadline: Instant,
}

impl ShareFetch<'_> {
    pub fn deadline(max_wait_ms: i32) -> Instant {
        Instant::now() + Duration::from_millis(max_wait_ms.max(0) as u64).min(WAIT_MAX)
    }

    pub fn bytes_max(context: &RequestContext, max_bytes: i32) -> usize {
        max_bytes.min(context.fetch_bytes_max()).clamp(0, RESPONSE_BYTES_MAX) as usize
    }

    /// Adds the partitions with records or with an error to the results. A client over its quota acquires nothing.
    pub async fn run(mut self, ids: &[PartitionId], results: &mut PartitionResults) {
        let (context, mut poll) = (self.context, Poll::default());
        for (id, opened) in ids.iter().zip(open(context, Operation::Read, self.group_id, ids, Some(self.start)).await) {
            match opened {
                Ok(queue) => poll.0.push(queue),
                Err(error) => {
                    // The client should find the new leader at once. Other errors would only come again.
                    if error.is(ResponseError::NotLeaderOrFollower) || self.session.is_none() {
                        self.deadline = Instant::now();
                    }
                    results.entry(*id).error = error;
                }
            }
        }
        if self.demand.needs_committed {
            poll.0.iter().for_each(|queue| queue.read_only_committed());
        }
        if context.throttle_ms(QuotaKind::Fetch) > 0 {
            return;
        } else if self.min_bytes > 1 {
            Box::pin(poll.wait_for_bytes(self.demand.bytes.min(self.min_bytes as usize), self.deadline)).await;
        }
        while self.may_go_on(&poll) {
            let found = poll.acquire(&mut self.demand).await;
            let is_done = !found.is_empty();
            for (id, acquired) in found {
                match acquired {
                    Ok(acquired) => results.entry(id).acquired = acquired,
                    Err(error) => results.entry(id).error = error.into(),
                }
            }
            if is_done || !poll.wait(self.deadline).await {
                break;
            }
        }
    }

    /// A session can end and a permission can be withdrawn during a wait. The client's next request gets the error.
    fn may_go_on(&self, poll: &Poll) -> bool {
        let may_read = || {
            self.context.authorize_group(Operation::Read, self.group_id)?;
            poll.0.iter().try_for_each(|queue| self.context.authorize_topic(Operation::Read, queue.topic()))
        };
        self.session.is_none_or(Session::is_open) && (self.context.may_do_anything() || may_read().is_ok())
    }
}
