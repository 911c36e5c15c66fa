//! The leader epochs in which the source wrote a partition's copied records, and the partition's gaps. The epochs show
//! whether the source still has the log that was copied. `store` persists the history.

use std::ops::Range;

use serde_json::{Value, json};
use tidemark_client::wire::continuation::{FOLLOWING, OffsetMap};

/// The number of epochs that are kept. Older ones reveal nothing that the newer ones do not.
const EPOCHS_MAX: usize = 100;
/// The number of gaps that are kept separately. Beyond that, the two oldest are merged.
const GAPS_MAX: usize = 100;

/// A range of offsets that the source deleted before they were copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// The first missing offset.
    pub from: i64,
    /// The offset after the last missing one.
    pub to: i64,
    /// When it was found, in milliseconds since 1970.
    pub found_ms: i64,
}

/// The leader epochs and gaps of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct History {
    /// The source's leader epochs with the offset of their first copied batch, in ascending order.
    epochs: Vec<(i32, i64)>,
    gaps: Vec<Gap>,
    /// Gaps below this offset are no loss: the site has had the records, is younger than they are, or gets them in another topic.
    pub not_owed_end: i64,
    /// The first offset of the oldest transaction that a gap has aborted.
    pub aborted_from: Option<i64>,
}

/// A source whose log is not the one that was copied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SourceDivergence(pub String);

impl History {
    /// Records the epoch of the next batch to copy, and returns whether the epoch is new.
    ///
    /// # Errors
    /// The epoch is older than that of the previous batch, so the source's log was replaced.
    pub fn note_epoch(&mut self, epoch: i32, offset: i64) -> Result<bool, SourceDivergence> {
        match self.epochs.last() {
            // Brokers without leader epochs write -1.
            _ if epoch < 0 => Ok(false),
            Some((last, _)) if *last == epoch => Ok(false),
            Some((last, _)) if *last > epoch => Err(SourceDivergence(format!(
                "the source's batch at offset {offset} is of leader epoch {epoch}, and those copied before are of epoch {last}"
            ))),
            _ => {
                self.epochs.push((epoch, offset));
                if self.epochs.len() > EPOCHS_MAX {
                    self.epochs.remove(0);
                }
                Ok(true)
            }
        }
    }

    /// Removes epochs that were recorded but whose batches never reached the copy.
    pub fn cut_to(&mut self, copied: i64) {
        self.epochs.retain(|(_, first)| *first < copied);
    }

    /// Also removes the gaps that a restored copy has not reached, and the epochs from before a break that is settled.
    pub fn keep_within(&mut self, map: &OffsetMap, copied: i64) {
        self.cut_to(copied);
        self.epochs.retain(|(_, first)| map.stage != FOLLOWING || *first >= map.copy_offset);
        self.gaps.retain(|gap| gap.from <= copied);
        self.aborted_from.take_if(|first| self.gaps.iter().all(|gap| gap.from <= *first));
    }

    /// Returns the last epoch up to a limit, with its offsets in the copy. Those of the newest have no end.
    pub fn epoch_up_to(&self, limit: i32) -> Option<(i32, Range<i64>)> {
        let place = self.epochs.iter().rposition(|(epoch, _)| *epoch <= limit)?;
        let (epoch, first) = self.epochs[place];
        Some((epoch, first..self.epochs.get(place + 1).map_or(i64::MAX, |(_, next)| *next)))
    }

    /// Returns the gaps that are losses.
    pub fn lost(&self) -> impl Iterator<Item = Gap> {
        self.gaps
            .iter()
            .map(|gap| Gap { from: gap.from.max(self.not_owed_end), ..*gap })
            .filter(|gap| gap.from < gap.to)
    }

    /// Returns the last copied epoch and its first offset.
    pub fn last_epoch(&self) -> Option<(i32, i64)> {
        self.epochs.last().copied()
    }

    /// Checks the source's OffsetForLeaderEpoch response for the last copied epoch: its largest epoch up to that one
    /// with its end offset, or `None` if the source has not reached the epoch.
    ///
    /// # Errors
    /// The source has lost records that were copied, or its log was replaced.
    pub fn check(&self, copied: i64, epoch_end: Option<(i32, i64)>) -> Result<(), SourceDivergence> {
        let Some((epoch, _)) = self.last_epoch() else { return Ok(()) };
        let fate = match epoch_end {
            Some((found, end)) if found == epoch && end >= copied => return Ok(()),
            Some((found, end)) if found == epoch => format!("ends at offset {end}"),
            Some(_) => "is missing".to_owned(),
            None => {
                return Err(SourceDivergence(format!(
                    "the source does not know leader epoch {epoch} of the copied records, so its log was replaced"
                )));
            }
        };
        Err(SourceDivergence(format!(
            "the source has lost the end of its log: leader epoch {epoch} {fate}, and was copied up to offset {copied}"
        )))
    }

    /// Records a gap, and merges it with the last one if they overlap. Returns false if it was already known.
    pub fn note_gap(&mut self, gap: Gap) -> bool {
        if let Some(last) = self.gaps.last_mut().filter(|last| last.to > gap.from) {
            let grows = gap.to > last.to;
            last.to = last.to.max(gap.to);
            return grows;
        }
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            let oldest = self.gaps.remove(0);
            if let Some(next) = self.gaps.first_mut() {
                next.from = oldest.from;
            }
        }
        true
    }

    /// Gaps, the oldest first.
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// Returns the stored form.
    pub fn to_json(&self) -> Value {
        let gaps: Vec<Value> = self.gaps.iter().map(|gap| json!([gap.from, gap.to, gap.found_ms])).collect();
        let epochs: Vec<Value> = self.epochs.iter().map(|(epoch, offset)| json!([epoch, offset])).collect();
        let mut value = json!({ "epochs": epochs, "gaps": gaps });
        if let Some(first) = self.aborted_from {
            value["aborted_from"] = first.into();
        }
        if self.not_owed_end > 0 {
            value["not_owed_end"] = self.not_owed_end.into();
        }
        value
    }

    /// Parses the stored form. Returns `None` if it is malformed.
    pub fn from_json(value: &Value) -> Option<Self> {
        let list = |name: &str| value.get(name)?.as_array();
        let number = |entry: &Value, at: usize| entry.get(at)?.as_i64();
        let epoch = |entry: &Value| Some((i32::try_from(number(entry, 0)?).ok()?, number(entry, 1)?));
        let gap =
            |entry: &Value| Some(Gap { from: number(entry, 0)?, to: number(entry, 1)?, found_ms: number(entry, 2)? });
        Some(Self {
            not_owed_end: value["not_owed_end"].as_i64().unwrap_or(0),
            aborted_from: value["aborted_from"].as_i64(),
            epochs: list("epochs")?.iter().map(epoch).collect::<Option<_>>()?,
            gaps: list("gaps")?.iter().map(gap).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(epochs: &[(i32, i64)]) -> History {
        let mut history = History::default();
        epochs.iter().for_each(|(epoch, offset)| assert_eq!(history.note_epoch(*epoch, *offset), Ok(true)));
        history
    }

    #[test]
    fn epochs_reveal_that_the_source_lost_copied_records() {
        let history = history(&[(2, 0), (5, 40)]);
        assert_eq!(history.check(50, Some((5, 50))), Ok(()));
        assert_eq!(history.check(50, Some((5, 90))), Ok(()));
        assert!(history.check(50, None).is_err());
        assert_eq!(History::default().check(50, None), Ok(()), "nothing is known");
        // The source has lost its last records and may have replaced them.
        let lost = history.check(50, Some((5, 45))).unwrap_err();
        assert!(lost.to_string().contains("ends at offset 45"), "{lost}");
        // The source has no record of that epoch.
        assert!(history.check(50, Some((2, 40))).is_err());
        assert!(history.check(50, Some((2, 60))).is_err());
    }

    #[test]
    fn epochs_rise() {
        let mut history = history(&[(2, 0), (5, 40)]);
        assert_eq!(history.note_epoch(5, 45), Ok(false));
        assert_eq!(history.note_epoch(-1, 45), Ok(false));
        assert!(history.note_epoch(4, 45).is_err());
        history.cut_to(40);
        assert_eq!(history.last_epoch(), Some((2, 0)), "nothing of epoch 5 was copied");
    }

    #[test]
    fn the_history_is_bounded_and_round_trips() {
        let mut history = History::default();
        for place in 0..250 {
            history.note_epoch(place, i64::from(place) * 10).unwrap();
            let from = i64::from(place) * 10 + 1;
            history.note_gap(Gap { from, to: from + 2, found_ms: 7 });
        }
        assert_eq!((history.epochs.len(), history.gaps.len()), (EPOCHS_MAX, GAPS_MAX));
        assert_eq!((history.gaps[0].from, history.gaps[99].to), (1, 2493), "none is forgotten");
        assert!(!history.note_gap(Gap { from: 2492, to: 2493, found_ms: 8 }), "a marker was written into it");
        assert!(history.note_gap(Gap { from: 2492, to: 2500, found_ms: 8 }), "it has grown");
        assert_eq!((history.gaps.len(), history.gaps[99].to), (GAPS_MAX, 2500));
        assert_eq!(History::from_json(&history.to_json()), Some(history));
        for value in [json!({}), json!({ "epochs": [[1]], "gaps": [] }), json!({ "epochs": 1, "gaps": [] })] {
            assert_eq!(History::from_json(&value), None, "{value}");
        }
    }
}
