//! The progress of a producer across the partitions of a topic, and `GET /v1/streams/{topic}/producers/{id}`.

use axum::{
    Json,
    extract::{Path, Request, State},
    http::Method,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use tidemark_record::dedup::Sequence;

use super::identity::{Name, stale_epoch};
use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem},
        headers::PRODUCER_EXPECTED_SEQ,
        path,
        query::Query,
        schema::{object, string, unsigned},
    },
};

/// How many partitions one request contacts at the same time.
pub(crate) const CONCURRENT_PARTITIONS: usize = 32;

pub(crate) fn routes() -> Vec<Route> {
    let progress =
        object(&[("producer", string()), ("epoch", unsigned()), ("seq", unsigned()), ("resume_seq", unsigned())]);
    vec![
        Route::new(Method::GET, "/v1/streams/{topic}/producers/{id}", "getProducer", get)
            .summary("Returns the last epoch and sequence number of a producer, and where it can resume.")
            .response(200, "application/json", progress),
    ]
}

async fn get(
    State(bridge): State<Bridge>,
    Path((topic, name)): Path<(String, String)>,
    request: Request,
) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    Query::parse(request.uri().query(), &[])?;
    let progress = Progress::load(&bridge, &topic, Name::Producer(&name).id(&bridge, &topic)).await?;
    let unknown = || format!("producer {name:?} has written nothing to topic {topic} in the last 24 hours");
    let last = progress.last().ok_or_else(|| Problem::new(Kind::UnknownProducer, unknown()))?;
    // Invalid records after the last one may have been corrected since, so a client must not leave them out.
    let resume_seq = last.resume_at.min(last.number.saturating_add(1));
    Ok(Json(json!({"producer": name, "epoch": last.epoch, "seq": last.number, "resume_seq": resume_seq})))
}

/// A producer's last record in each partition.
pub(crate) struct Progress(Vec<Option<Sequence>>);

impl Progress {
    /// Asks the leaders of all partitions.
    ///
    /// # Errors
    /// The topic is unknown, or a leader does not respond.
    pub(crate) async fn load(bridge: &Bridge, topic: &str, id: u128) -> Result<Self, Problem> {
        let count = i32::try_from(bridge.client.topic(topic).await?.partitions.len()).unwrap_or(i32::MAX);
        let lookups = stream::iter(0..count).map(|partition| bridge.idempotent.last_sequence(topic, partition, id));
        Ok(Self(lookups.buffered(CONCURRENT_PARTITIONS).try_collect().await?))
    }

    fn last(&self) -> Option<Sequence> {
        self.0.iter().flatten().max().copied()
    }

    /// Whether this partition has a record of the epoch with at least this number.
    pub(crate) fn has_reached(&self, partition: i32, epoch: i64, number: i64) -> bool {
        let last = usize::try_from(partition).ok().and_then(|index| *self.0.get(index)?);
        last.is_some_and(|last| last.epoch == epoch && last.number >= number)
    }

    /// Checks that the producer may send `number`, and returns its highest number in `epoch`. An epoch may begin with
    /// any number, because a producer is forgotten after 24 hours of silence.
    ///
    /// # Errors
    /// The epoch is stale, or numbers are missing before this one.
    pub(crate) fn check(&self, epoch: i64, number: i64) -> Result<Option<i64>, Problem> {
        let follows_invalid = self.0.iter().flatten().any(|last| last.epoch == epoch && number <= last.resume_at);
        match self.last().filter(|last| last.epoch >= epoch) {
            Some(last) if last.epoch > epoch => Err(stale_epoch(last.epoch)),
            Some(last) if number - 1 > last.number && !follows_invalid => {
                let expected = last.number + 1;
                Err(Problem::new(Kind::OutOfSequence, format!("the next sequence number is {expected}, not {number}"))
                    .member("expected_seq", expected)
                    .header(PRODUCER_EXPECTED_SEQ, expected.into()))
            }
            last => Ok(last.map(|last| last.number)),
        }
    }
}
