//! Opens the reader of a replay route, and moves it past the records that it cannot get.

use serde_json::Value;
use tidemark_client::{
    Bound, ClientError, Event, KafkaError, Missed, Next, Position, ReadError, TopicReaderConfig, error::Subject,
};
use tidemark_gateway::{Reading, exactly};
use tidemark_query::RecordFilter;
use tidemark_table::ExportError;

use super::{read_params::ReadParams, selection::Selection};
use crate::{
    bridge::{
        Bridge,
        missed::{problem, to_json},
    },
    http::{error::Problem, preferences::Format, query::invalid},
};

/// Opens the reader of a replay route.
///
/// # Errors
/// The topic or a partition is unknown, or the start position does not fit them.
pub(super) async fn open(
    bridge: &Bridge,
    params: &ReadParams,
    filter: Option<&RecordFilter>,
) -> Result<Reading, Problem> {
    let from = match (&params.start, params.partition) {
        (Bound::Offset(offset), Some(partition)) => exactly(partition, Position::at(*offset)),
        (Bound::Offset(_), None) => {
            let detail = "a numeric offset applies to one partition: use \
                          /v1/streams/{topic}/partitions/{partition}/records, or give a cursor, a timestamp, \
                          earliest or latest";
            return Err(invalid(detail.to_owned()));
        }
        (Bound::Cursor(cursor), Some(partition)) if cursor.position(partition).is_none() => {
            return Err(invalid(format!("the cursor does not include partition {partition}")));
        }
        (start, _) => start.clone(),
    };
    let (partitions, isolation) = (params.partitions.clone(), params.isolation);
    let keys = filter.and_then(RecordFilter::wanted_keys);
    let mut config =
        TopicReaderConfig { partitions, keys, from, follows: true, isolation, ..TopicReaderConfig::default() };
    if let Bound::Timestamp(_) = config.from {
        config.from = Box::pin(seek(bridge, &params.topic, (params.selection.is_some(), filter), &config)).await?;
    }
    config.records = filter.and_then(|filter| filter.query().wanted_records(None));
    let response_bytes = if params.format == Format::Events { 0 } else { params.bytes_max };
    let is_chosen = |partition| params.partitions.as_ref().is_some_and(|chosen| chosen.contains(&partition));
    bridge.read(&params.topic, config, response_bytes).await.map_err(|error| match error {
        ReadError::Client(ClientError::Kafka { subject: Subject::Partition(_, partition), error })
            if error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION
                && matches!(params.start, Bound::Cursor(_))
                && !is_chosen(partition) =>
        {
            invalid(format!("the cursor has partition {partition}, but {}", error.message))
        }
        error => error.into(),
    })
}

/// Finds the start of a read by the time that its topic names, if it has one.
async fn seek(
    bridge: &Bridge,
    topic: &str,
    (has_selection, filter): (bool, Option<&RecordFilter>),
    config: &TopicReaderConfig,
) -> Result<Bound, Problem> {
    let own = if has_selection { None } else { Selection::default().filter(bridge, topic, false).await? };
    let Some(filter) = filter.or(own.as_deref()) else { return Ok(config.from.clone()) };
    Ok(filter.seek(&bridge.session.client, topic, config).await.map_err(ExportError::from)?)
}

/// Takes the reports that precede the next record. An error after the first of them is left for the next read.
async fn take(reading: &mut Reading) -> Result<Vec<Missed>, Problem> {
    let mut all = Vec::new();
    loop {
        match reading.peek(None).await {
            Ok(Next::Missed) => {}
            Err(error) if all.is_empty() => return Err(error.into()),
            _ => return Ok(all),
        }
        if let Some(Event::Missed(missed)) = reading.reader.take() {
            all.push(missed);
        }
    }
}

/// Moves the reader of a replay route past all reports that precede its next record, and returns them.
///
/// # Errors
/// Records were missed, and the request does not allow that. The problem has the cursor after them.
pub(super) async fn pass(reading: &mut Reading, params: &ReadParams) -> Result<Vec<Missed>, Problem> {
    let all = take(reading).await?;
    let Some(first) = all.iter().find(|missed| !params.passes_missed && !missed.precedes_first_record()) else {
        return Ok(all);
    };
    let problem = problem(first, &reading.reader).member("partition", first.partition);
    let problem = problem.member("missed", all.iter().map(to_json).collect::<Value>());
    Err(problem.member("next_cursor", params.cursor_text(&reading.reader.cursor())?))
}
