//! `tidemark queue work`.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use futures_util::FutureExt;
use serde_json::json;
use tidemark_client::{
    Client, ClientError, KafkaError,
    queue::{Acknowledgement, Queue, QueueRecord, Receipt, ReceiveOptions, Settled},
};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::{Instant, sleep, timeout},
};

use super::job::{Job, is_output_closed};
use crate::{connect::Bootstrap, failure::Failure, output, position::Position, time};

const EXAMPLES: &str = "\
Examples:
  tidemark queue work workers jobs -- ./resize.py
  tidemark queue work workers jobs --timeout 10m -- sh -c 'gzip > \"$JOB_OFFSET.gz\"'

The command gets the record's value on stdin, and the variables JOB_TOPIC, JOB_PARTITION, JOB_OFFSET, JOB_ATTEMPT and \
JOB_KEY. Its exit code 0 accepts the job, and any other is a failed attempt. After Ctrl-C or SIGTERM, the running job is \
finished first; a second signal kills it. With --max, the exit code is 1 unless every attempt was accepted.

With --json, the command's output goes to stderr, and each attempt has a line:
  {\"topic\":\"jobs\",\"partition\":0,\"offset\":7,\"attempt\":1,\"accepted\":true,\"error\":null}";

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs a command for each job, and accepts the job if the command succeeds
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Work {
    /// Name of the share group
    group: String,
    /// The topic with the jobs
    topic: String,
    /// The program and its arguments; no shell is involved
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// Where a new queue begins: earliest, latest or a time [default: earliest]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Stop after this many attempts
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    /// Kill a command that runs longer than this, which is a failed attempt
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    timeout: Option<Duration>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Ctrl-C and SIGTERM, and how many of them have arrived.
struct Stops([Signal; 2], u32);

impl Stops {
    async fn reach(&mut self, count: u32) {
        let Self([interrupt, terminate], arrived) = self;
        while *arrived < count {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            *arrived += 1;
        }
    }
}

impl Work {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.bootstrap.client().await?;
        await_topic(&client, &self.topic).await;
        open(&client, &self.group, &self.topic, self.from).await?;
        // A closed terminal must not leave the running job without its worker.
        drop(signal(SignalKind::hangup())?);
        let mut stops = Stops([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?], 0);
        let (queue, mut has_failed) = (Queue::new(client, &self.group, &self.topic), false);
        for _ in 0..self.max.unwrap_or(u64::MAX) {
            let Some((receipt, job)) = next(&queue, &mut stops).await? else { return Ok(()) };
            let error = match self.attempt(&queue, receipt, &job, &mut stops).await {
                Ok(error) => settle(&queue, receipt, error).await,
                Err(failure) => return queue.give_back(&[receipt]).map(|()| Err(failure)).await,
            };
            let (topic, partition, offset, attempt) =
                (&self.topic, job.partition, job.record.offset, job.delivery_count);
            has_failed |= error.is_some();
            if self.json {
                let line = json!({"topic": topic, "partition": partition, "offset": offset, "attempt": attempt,
                    "accepted": error.is_none(), "error": error});
                output::print_line(&line.to_string())?;
            } else if let Some(error) = error {
                output::note(&format!("partition {topic}-{partition}, offset {offset}, attempt {attempt}: {error}"));
            }
        }
        if has_failed { Err(Failure::already_reported()) } else { Ok(()) }
    }

    /// Returns why the attempt has failed. An error is not the job's fault, and ends the worker.
    async fn attempt(
        &self,
        queue: &Queue,
        receipt: Receipt,
        job: &QueueRecord,
        stops: &mut Stops,
    ) -> Result<Option<String>, Failure> {
        let unusable = |cause| {
            Failure::new(format!("cannot run {}: {cause}", self.command[0].display()))
                .next("name a program or a script with a #! line and without CRLF, or write -- sh -c 'COMMANDS'")
        };
        let closed = || Failure::new("the worker stops, because its output is closed");
        if is_output_closed() {
            return Err(closed());
        }
        let running = Job::start(&self.command, job, self.json)
            .map_err(unusable)?
            .finish(job.record.value.as_deref().unwrap_or_default());
        let killed = async {
            stops.reach(1).await;
            output::note("the worker stops after the running job; a second signal kills that");
            stops.reach(2).await;
        };
        let ended = tokio::select! {
            ended = timeout(self.timeout.unwrap_or(Duration::MAX), running) => ended,
            never = renew(queue, receipt, job.locked_until) => match never {},
            () = killed => return Err(Failure::new("the running job was killed, and will be delivered again")),
        };
        let Ok(status) = ended else { return Ok(Some("the command was killed after --timeout".to_owned())) };
        match status.map_err(unusable)? {
            status if status.success() => Ok(None),
            _ if is_output_closed() => Err(closed()),
            status => Ok(Some(format!("the command has failed ({status})"))),
        }
    }
}

/// A worker may start before the first producer.
async fn await_topic(client: &Client, topic: &str) {
    let is_unknown = |error: &ClientError| {
        error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
    };
    let mut has_waited = false;
    while client
        .admin()
        .describe_topics(&[topic])
        .await
        .is_ok_and(|all| all.iter().any(|(_, one)| one.as_ref().is_err_and(is_unknown)))
    {
        if !std::mem::replace(&mut has_waited, true) {
            output::note(&format!("topic {topic} does not exist; the worker waits for it"));
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Waits for a job, also through an outage. Returns `None` after a signal.
async fn next(queue: &Queue, stops: &mut Stops) -> Result<Option<(Receipt, QueueRecord)>, Failure> {
    let mut is_down = false;
    loop {
        let waited = tokio::select! {
            biased;
            () = stops.reach(1) => return Ok(None),
            waited = queue.wait(None, Duration::MAX) => waited,
        };
        let received = match waited {
            Ok(true) => queue.receive(&ReceiveOptions::default()).await,
            other => other.map(|_| Vec::new()),
        };
        match received.map(|mut jobs| jobs.pop()) {
            Ok(Some(job)) => return Ok(Some(job)),
            Ok(None) => is_down = false,
            Err(error) if error.retryable() => {
                if !std::mem::replace(&mut is_down, true) {
                    output::note(&format!("{error}; the worker keeps trying"));
                }
                sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Keeps the lock for as long as the job runs.
async fn renew(queue: &Queue, receipt: Receipt, locked_until: Instant) -> ! {
    let mut pause = locked_until.saturating_duration_since(Instant::now()) / 3;
    let cause = loop {
        sleep(pause).await;
        pause = match queue.settle(&[receipt], Acknowledgement::Renew, None).await.pop() {
            Some(Ok(Settled::Done(lock))) => lock / 3,
            Some(Err(error)) if error.retryable() => RETRY_PAUSE,
            Some(Err(error)) => break error.to_string(),
            _ => break "it has ended".to_owned(),
        };
    };
    output::note(&format!("another worker may get the running job, because its lock cannot be renewed: {cause}"));
    std::future::pending().await
}

/// Accepts the job unless it has an error. Returns why it was not accepted.
async fn settle(queue: &Queue, receipt: Receipt, error: Option<String>) -> Option<String> {
    let how = if error.is_some() { Acknowledgement::Release } else { Acknowledgement::Accept };
    let cause = match queue.settle(&[receipt], how, None).await.pop() {
        Some(Ok(Settled::Done(_))) => return error,
        Some(Err(cause)) => cause.to_string(),
        _ => "its lock has ended".to_owned(),
    };
    error.or_else(|| Some(format!("the command has succeeded, but the job may run again: {cause}")))
}

/// Gives a new queue its start offsets.
pub(crate) async fn open(client: &Client, group: &str, topic: &str, from: Option<Position>) -> Result<(), Failure> {
    let no_offset =
        || Failure::new("a queue begins at earliest, latest or a time").next("`tidemark group reset` sets an offset");
    let start = from.map(|from| from.offset_spec(time::now_ms()).ok_or_else(no_offset)).transpose()?;
    match Queue::new(client.clone(), group, topic).open(start).await {
        Err(ClientError::UnsupportedVersion { .. }) if from.is_some() => {
            Err(Failure::new("this broker takes the start of a queue only from the group's settings")
                .next(format!("leave --from out, and run `tidemark queue set {group} --from POSITION`")))
        }
        Err(ClientError::UnsupportedVersion { .. }) => Ok(()),
        Err(error) if error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND) => {
            Err(Failure::new(format!("{group} is a consumer group"))
                .next("use `consume --group`, or choose another name for the queue"))
        }
        opened => Ok(opened?),
    }
}
