//! Prints the rows of a summary: exactly for a range, or window by window with `--follow`.

use tidemark_client::{Client, Event, TopicReaderConfig};
use tidemark_query::{Decoder, FollowError, Follower, RecordFilter};
use tidemark_table::{ExportConfig, Report, Summaries, SummaryStep, TableRange};

use super::print::Printer;
use crate::{export::Meter, failure::Failure, output, signals};

pub(super) async fn of_range(
    client: Client,
    topic: &str,
    (range, config): (TopicReaderConfig, ExportConfig),
    printer: &mut Printer,
) -> Result<(), Failure> {
    let range = TableRange::resolve(&client, &[topic.to_owned()], &range).await?;
    let (mut meter, query) = (Some(Meter::new(range.offsets(), true)), config.query.clone());
    let (mut summaries, mut report) =
        (Summaries::new(client, ExportConfig { allows_missed: true, ..config }, range), Report::default());
    for steps in 0_u64.. {
        match summaries.step(&mut report).await? {
            _ if printer.is_full() => break,
            SummaryStep::Read => {
                meter.iter().filter(|_| steps % 4096 == 0).for_each(|meter| meter.exported(summaries.offsets_read()))
            }
            SummaryStep::Row(row) => {
                meter = None;
                printer.print(topic, -1, &row)?;
            }
            SummaryStep::End => break,
        }
    }
    printer.flush()?;
    report.missed.drain(..).try_for_each(|missed| printer.report(&missed))?;
    report.notes(&query).iter().for_each(|note| output::note(note));
    Ok(())
}

pub(super) async fn follow(
    client: Client,
    topic: &str,
    (range, config): (TopicReaderConfig, ExportConfig),
    printer: &mut Printer,
) -> Result<(), Failure> {
    let decoder = Decoder::for_query(&config.query, &client, config.schemas).map(Decoder::following);
    let mut follower = Follower::open(client, topic, range, RecordFilter::new(config.query, decoder)).await?;
    let print = async {
        let (mut events, mut goes_on, mut noted) = (Vec::new(), true, 0);
        while goes_on && !printer.is_full() {
            goes_on = follower.step(&mut events).await?;
            let has_rows = !events.is_empty();
            events.drain(..).try_for_each(|event| match event {
                Event::Record(partition, row) => printer.print(topic, partition, &row),
                Event::Missed(missed) => printer.report(&missed),
            })?;
            if has_rows {
                printer.flush()?;
            }
            if follower.failures() > 10 * noted && follower.is_caught_up() {
                noted = follower.failures();
                follower.notes().iter().for_each(|note| output::note(&format!("so far, {note}")));
            }
        }
        Ok(())
    };
    let mut stopped = signals::watch()?;
    let result = tokio::select! {
        result = print => result,
        _ = stopped.wait_for(|stopped| *stopped) => Ok(()),
    };
    follower.notes().iter().for_each(|note| output::note(note));
    result
}

impl From<FollowError> for Failure {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Read(error) => error.into(),
            FollowError::Schema(error) => error.into(),
            other => Self::new(other),
        }
    }
}
