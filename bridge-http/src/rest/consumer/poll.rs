//! A poll of a consumer instance. The positions move past exactly the records in the response.

use std::{sync::Arc, time::Duration};

use axum::response::Response;
use tidemark_client::{Compression, Consumer, ConsumerEvent, Fetched};
use tokio::time::{Instant, sleep, timeout};

use super::{
    awaited::AWAITED_INTERVAL,
    command::Subscription,
    instance::{ASSIGNMENT_WAIT, Instance},
};
use crate::{
    bridge::{metrics::GaugeGuard, missed},
    config::Dialect,
    http::{coding, guard::Exchange},
    rest::{
        call::Call,
        embedded_format::EmbeddedFormat,
        error::{RestError, code},
        record_list::{RecordList, Remainder},
    },
};

/// Kafka's default for `max.poll.records`.
const RECORDS_MAX: usize = 500;
/// How long a poll continues after its client has closed the sending side. Such a client may still read the response,
/// but usually it is gone and would miss the records.
const HALF_CLOSED_WAIT: Duration = Duration::from_millis(200);

/// How long a report of missed records waits for the records that follow them.
const REPORT_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Poll {
    wait: Option<Duration>,
    bytes_max: Option<usize>,
    formats: Vec<EmbeddedFormat>,
    codec: Compression,
    connection: Arc<Exchange>,
}

impl Poll {
    pub(super) fn parse(call: &Call) -> Result<Self, RestError> {
        let query = call.query(&["timeout", "max_bytes"])?;
        Ok(Self {
            wait: query.number("timeout", u64::MAX)?.map(Duration::from_millis),
            bytes_max: query.number("max_bytes", usize::MAX)?,
            formats: EmbeddedFormat::accepted(&call.head.headers),
            codec: coding::accepted(&call.head.headers),
            connection: call.head.extensions.get::<Arc<Exchange>>().cloned().unwrap_or_default(),
        })
    }

    /// Completes when the client has probably given up.
    pub(super) async fn client_gone(&self) {
        self.connection.client_ended().await;
        sleep(HALF_CLOSED_WAIT).await;
    }

    /// Responds with the next records, and names those that the instance has missed in a header.
    pub(super) async fn execute(
        self,
        instance: &mut Instance,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Response, RestError> {
        let (bridge, format) = (instance.bridge.clone(), instance.settings.format);
        let is_strimzi = bridge.config.rest_dialect == Dialect::Strimzi;
        if !self.formats.contains(&format) {
            let message = format!("Accept does not include {}, the format of this instance", format.media_type());
            return Err(RestError::new(code::FORMAT_MISMATCH, message));
        }
        if matches!(instance.subscription, Subscription::None) {
            let code = if is_strimzi { code::INTERNAL } else { code::ILLEGAL_STATE };
            return Err(RestError::new(
                code,
                "the consumer is not subscribed to any topics or assigned any partitions",
            ));
        }
        instance.is_processing = false;
        instance.refresh_pattern().await?;
        let mut list = RecordList::new(&bridge, format, RECORDS_MAX, self.bytes_max);
        let first = tokio::select! {
        biased;
        () = cancelled => None,
        () = self.client_gone() => None,
        () = bridge.stopped() => None,
        first = self.wait_for_records(instance) => Some(first?), };
        let first = match first {
            Some(Some(first)) => first,
            Some(None) => return Ok(with_missed(list.into_response(self.codec).await?, instance)),
            // Probably nobody reads this response.
            None => return list.into_response(self.codec).await,
        };
        let mut old_positions = vec![(first.topic.clone(), first.partition, first.offset)];
        let result = async {
            list.reserve().await?;
            fill(&mut list, instance.consumer(), first, &mut old_positions)?;
            if is_strimzi && self.bytes_max.is_some_and(|bytes_max| list.bytes() > bytes_max) {
                let message = format!("the next record needs {} bytes, which exceeds max_bytes", list.bytes());
                return Err(RestError::new(code::UNPROCESSABLE, message));
            }
            list.into_response(self.codec).await
        };
        let result = result.await;
        instance.is_processing = result.is_ok();
        if result.is_err() {
            for (topic, partition, offset) in old_positions.into_iter().rev() {
                instance.consumer().seek(&topic, partition, offset);
            }
        }
        Ok(with_missed(result?, instance))
    }

    async fn wait_for_records(&self, instance: &mut Instance) -> Result<Option<Fetched>, RestError> {
        let bridge = instance.bridge.clone();
        let _waiting = GaugeGuard::new(&bridge.counters.readers_waiting);
        if self.wait.is_none() {
            // The default wait is shorter than a rebalance, so the first polls would always be empty.
            timeout(ASSIGNMENT_WAIT, instance.consumer().wait_for_assignment()).await.unwrap_or(Ok(()))?;
        }
        let wait = self.wait.unwrap_or(instance.settings.poll_wait).min(bridge.config.wait_max);
        let mut deadline = Instant::now() + wait;
        loop {
            if !instance.missed.is_empty() {
                deadline = deadline.min(Instant::now() + REPORT_WAIT);
            }
            let slice = if instance.add_created_partitions().await? { AWAITED_INTERVAL } else { wait };
            match instance.consumer().poll_event(slice.min(deadline.saturating_duration_since(Instant::now()))).await? {
                Some(ConsumerEvent::Records(fetched)) => return Ok(Some(fetched)),
                Some(ConsumerEvent::Missed(missed)) => {
                    tracing::warn!(group = instance.settings.consumer.group, %missed, "a consumer has missed records");
                    instance.missed.push(missed);
                    instance.hold_commits();
                }
                None if Instant::now() < deadline => {}
                None => return Ok(None),
            }
        }
    }
}

/// Adds the reports of missed records. Like records, they count as processed only when the client polls again.
fn with_missed(mut response: Response, instance: &mut Instance) -> Response {
    let reported = missed::add_header(response.headers_mut(), &instance.missed);
    instance.missed.drain(..reported);
    instance.is_processing |= reported > 0;
    instance.hold_commits();
    response
}

/// Adds `fetched` and other records that have already arrived. `old_positions` collects the positions to restore if the
/// poll fails.
fn fill(
    list: &mut RecordList<'_>,
    consumer: &mut Consumer,
    mut fetched: Fetched,
    old_positions: &mut Vec<(String, i32, i64)>,
) -> Result<(), RestError> {
    loop {
        match list.extend(&fetched) {
            None => {}
            Some(Remainder { offset, error: Some(mut error) }) if list.is_empty() => {
                // A record in another format is reported once, so that it does not block its partition.
                if error.code == code::FORMAT_MISMATCH {
                    error.message.push_str("; the next poll continues after this record");
                    consumer.put_back(fetched, offset + 1);
                    old_positions.clear();
                }
                return Err(error);
            }
            Some(Remainder { offset, .. }) => {
                consumer.put_back(fetched, offset);
                return Ok(());
            }
        }
        // An error is returned at once. Otherwise, a busy partition could hide the error of another one forever.
        let Some(next) = consumer.poll_buffered()? else { return Ok(()) };
        old_positions.push((next.topic.clone(), next.partition, next.offset));
        fetched = next;
    }
}
