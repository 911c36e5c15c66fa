//! Sums up the values of one field over time.

use serde_json::{Value, json};
use tidemark_client::{Bound, Client, Event, TopicReader, TopicReaderConfig};
use tidemark_query::{RecordFilter, json::members};
use tokio::time::Instant;

use crate::{
    Buckets, ExportError,
    chart::{READ_TIME, reading},
};

const SERIES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 200;

/// The values of one field by series and by time.
pub struct Plot {
    buckets: Buckets,
    /// The name of each series, and the count, the sum, the lowest and the highest value in each bucket.
    series: Vec<(Option<String>, Vec<[f64; 4]>)>,
    without_number: u64,
    in_other_series: u64,
}

impl Plot {
    /// Reads for up to a second, from the start of the range or from a cursor. The filter's first column is the number,
    /// and its second column or else the key names the series.
    ///
    /// # Errors
    /// The topic or its schemas cannot be read.
    pub async fn read(
        client: &Client,
        topic: &str,
        (buckets, cursor): (Buckets, Option<Bound>),
        filter: &mut RecordFilter,
    ) -> Result<Value, ExportError> {
        let from = cursor.unwrap_or(Bound::Timestamp(buckets.times().start));
        let has_clock = filter.query().has_clock(topic);
        let records = filter.query().wanted_records(Some(buckets.times()));
        let config = TopicReaderConfig { from, keys: filter.wanted_keys(), records, ..Default::default() };
        filter.select_times(Some(buckets.times()));
        filter.stamp_times();
        let mut reader = TopicReader::open(client.clone(), topic, reading(config)).await?;
        let mut plot = Self { buckets, series: Vec::new(), without_number: 0, in_other_series: 0 };
        let began = Instant::now();
        let mut object = buckets.to_json();
        let mut missed = 0;
        object["next_cursor"] = loop {
            match reader.next().await? {
                None => break Value::Null,
                Some(Event::Missed(gone)) => missed += gone.offsets.end - gone.offsets.start,
                Some(Event::Record(_, record)) if !has_clock && buckets.place(record.timestamp_ms).is_none() => {}
                Some(Event::Record(partition, record)) => {
                    for row in filter.rows(topic, partition, record).await? {
                        if let Some(place) = buckets.place(row.timestamp_ms) {
                            plot.add(place, row.key.as_deref(), row.value.as_deref().unwrap_or_default());
                        }
                    }
                }
            }
            if began.elapsed() > READ_TIME {
                break reader.cursor().to_string().into();
            }
        };
        let one = |(name, all): &(Option<String>, Vec<[f64; 4]>)| {
            let filled = all.iter().enumerate().filter(|(_, sums)| sums[0] > 0.0);
            let points: Value = filled
                .map(|(place, [count, sum, lowest, highest])| json!([place, *count as u64, sum, lowest, highest]))
                .collect();
            json!({"name": name, "points": points})
        };
        object["series"] = plot.series.iter().map(one).collect();
        (object["without_number"], object["in_other_series"]) =
            (plot.without_number.into(), plot.in_other_series.into());
        (object["missed_offsets"], object["offsets_left"]) = (missed.into(), reader.offsets_left().into());
        Ok(object)
    }

    fn add(&mut self, place: usize, key: Option<&[u8]>, columns: &[u8]) {
        let columns = str::from_utf8(columns).ok().and_then(members).unwrap_or_default();
        let Some(number) =
            columns.first().and_then(|(_, text)| text.parse::<f64>().ok()).filter(|number| number.abs() < 1e300)
        else {
            return self.without_number += 1;
        };
        let name = columns
            .get(1)
            .map(|(_, text)| tidemark_query::Value::from_json(text).into_text())
            .or_else(|| key.map(tidemark_query::json::readable));
        let name = name.as_deref().map(|name| &name[..name.floor_char_boundary(NAME_BYTES_MAX)]);
        let index = self.series.iter().position(|(own, _)| own.as_deref() == name).unwrap_or(self.series.len());
        if index == SERIES_MAX {
            return self.in_other_series += 1;
        } else if index == self.series.len() {
            self.series.push((name.map(str::to_owned), vec![[0.0, 0.0, f64::MAX, f64::MIN]; self.buckets.len()]));
        }
        let [count, sum, lowest, highest] = &mut self.series[index].1[place];
        (*count, *sum, *lowest, *highest) = (*count + 1.0, *sum + number, lowest.min(number), highest.max(number));
    }
}
