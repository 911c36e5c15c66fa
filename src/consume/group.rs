//! `--group`: reads as a member of a consumer group, and commits offsets after their records were written to stdout.

use std::{io, time::Duration};

use clap::Args;
use tidemark_client::{
    Client, Consumer, ConsumerConfig, ConsumerEvent, FetchLimits, Fetched, Isolation, OffsetReset,
    STREAMED_BATCH_BYTES_MAX,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::print::Printer;
use crate::{failure::Failure, position::Position, time};

/// After `kill -9`, the records of about one interval are printed again.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The poll timeout. Signals and rebalances interrupt a poll.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The options for consumer groups.
#[derive(Debug, Args)]
pub(super) struct Membership {
    /// Read as a member of this consumer group, until Ctrl-C or --max
    #[arg(long, short, value_name = "GROUP")]
    group: Option<String>,
    /// A static member id; a restart within the session timeout keeps its partitions without a rebalance
    #[arg(long, value_name = "NAME", requires = "group")]
    instance_id: Option<String>,
    /// How long the group waits before it replaces this member after a crash [default: 45s]
    #[arg(long, value_name = "SPAN", requires = "group", value_parser = time::span)]
    session_timeout: Option<Duration>,
}

impl Membership {
    /// Returns `None` without `--group`.
    pub(super) fn config(
        &self,
        from: Option<Position>,
        isolation: Isolation,
    ) -> Result<Option<ConsumerConfig>, Failure> {
        let Some(group) = &self.group else { return Ok(None) };
        let mut config = ConsumerConfig::new(group.as_str());
        config.offset_reset = match from {
            None | Some(Position::Earliest) => OffsetReset::Earliest,
            Some(Position::Latest) => OffsetReset::Latest,
            Some(Position::Time(moment)) => OffsetReset::Timestamp(moment.resolve(time::now_ms())),
            Some(Position::Offset(offset)) => {
                return Err(Failure::new("a group begins at earliest, latest or a time").next(format!(
                    "to set an offset: `tidemark group reset {group} --to {offset} --topic TOPIC --partition N`"
                )));
            }
        };
        config.instance_id.clone_from(&self.instance_id);
        config.commit_interval = Some(COMMIT_INTERVAL);
        config.limits =
            FetchLimits { isolation, inflated_bytes_max: STREAMED_BATCH_BYTES_MAX, ..FetchLimits::default() };
        if let Some(session_timeout) = self.session_timeout {
            config.session_timeout = session_timeout;
            config.heartbeat_interval = config.heartbeat_interval.min(session_timeout / 3);
        }
        Ok(Some(config))
    }
}

/// Listens for SIGTERM and Ctrl-C.
pub(super) fn signals() -> Result<(Signal, Signal), Failure> {
    let listen = |kind| signal(kind).map_err(|cause| Failure::new(format!("cannot wait for signals: {cause}")));
    Ok((listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?))
}

/// Prints the records of the assigned partitions until a signal arrives or `--max` is reached.
pub(super) async fn share(
    client: Client,
    topics: &[String],
    config: ConsumerConfig,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let names: Vec<_> = topics.iter().map(String::as_str).collect();
    for (_, topic) in client.admin().describe_topics(&names).await? {
        topic?;
    }
    let (mut terminate, mut interrupt) = signals()?;
    let mut consumer = Consumer::subscribe(client, topics, config);
    let result = loop {
        let polled = tokio::select! {
            _ = terminate.recv() => break Ok(()),
            _ = interrupt.recv() => break Ok(()),
            polled = consumer.poll_event(WAIT_MAX) => polled,
        };
        let fetched = match polled {
            Ok(Some(ConsumerEvent::Records(fetched))) => fetched,
            Ok(Some(ConsumerEvent::Missed(missed))) => match printer.report(&missed) {
                Ok(()) => continue,
                Err(gone) => break Err(gone.into()),
            },
            Ok(None) => continue,
            Err(error) => break Err(error.into()),
        };
        let (next_offset, shown) = match print(&fetched, printer).await {
            Ok(printed) => printed,
            // It is unknown how much reached stdout, so nothing of this fetch is committed.
            Err(gone) => (fetched.offset, Err(gone.into())),
        };
        if shown.is_err() || printer.is_full() {
            consumer.seek(&fetched.topic, fetched.partition, next_offset);
            break shown;
        }
    };
    // A second Ctrl-C stops waiting for an unreachable coordinator.
    let committed = tokio::select! {
        committed = consumer.close() => committed,
        _ = interrupt.recv() => Ok(()),
    };
    result.and(committed.map_err(Failure::from))
}

/// Prints records up to `--max`. Returns the offset after the last printed record, and any decoding error.
async fn print(fetched: &Fetched, printer: &mut Printer) -> io::Result<(i64, Result<(), Failure>)> {
    let (mut next_offset, mut read) = (fetched.offset, Ok(()));
    for record in fetched.records() {
        if printer.is_full() || read.is_err() {
            break;
        }
        let selected = async {
            let record = record?;
            Ok((record.offset, printer.select(&fetched.topic, fetched.partition, record).await?))
        };
        match selected.await {
            Ok((offset, selected)) => {
                printer.print_whole(&fetched.topic, fetched.partition, &selected)?;
                next_offset = offset + 1;
            }
            Err(failure) => read = Err(failure),
        }
    }
    printer.flush()?;
    printer.note_first_failures();
    Ok((next_offset, read))
}
