//! The problems and the losses of the mirrors in this process. `status::findings` has those that a target sees.

use std::{
    ops::Range,
    sync::{Arc, Weak},
};

use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    continuation::{FOLLOWING, OffsetMap},
    health::{HealthSource, Loss},
};
use tidemark_system::Mutex;
use uuid::Uuid;

use crate::{Gap, planted::Bug};

/// Problems in sentences, and losses.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// What does not work at the moment.
    pub problems: Vec<String>,
    /// What is lost.
    pub losses: Vec<Loss>,
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Findings {
    fn problems(&self) -> Vec<BrokerProblem> {
        self.problems.iter().map(|problem| BrokerProblem::new(kind::MIRROR, problem)).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        self.losses.clone()
    }
}

/// The findings of all parts that are running.
#[derive(Debug, Default)]
pub(crate) struct HealthSlots(Mutex<Vec<Weak<Mutex<Findings>>>>);

/// The findings of one part, which end when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct HealthSlot(Arc<Mutex<Findings>>);

impl HealthSlots {
    pub fn slot(&self) -> HealthSlot {
        let (slot, mut all) = (HealthSlot::default(), self.0.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&slot.0));
        slot
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for HealthSlots {
    fn problems(&self) -> Vec<BrokerProblem> {
        self.0.lock().iter().filter_map(Weak::upgrade).flat_map(|slot| slot.lock().problems()).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        self.0.lock().iter().filter_map(Weak::upgrade).flat_map(|slot| slot.lock().losses()).collect()
    }
}

impl HealthSlot {
    pub fn set(&self, problems: Vec<String>, losses: Vec<Loss>) {
        *self.0.lock() = Findings { problems, losses };
    }
}

/// Returns the gaps of a copy as one loss. `aborted` has the partitions in which they have aborted transactions, each
/// with the first offset of those.
pub(crate) fn gap_loss(copy: &str, copy_id: Uuid, gaps: &[(i32, Gap)], aborted: &[(i32, i64)]) -> Option<Loss> {
    let (partition, Gap { from, to, found_ms }) =
        gaps.iter().max_by_key(|(_, gap)| gap.found_ms).filter(|_| !Bug::GapNotReported.is_planted())?;
    let records = gaps.iter().map(|(_, gap)| gap.to.saturating_sub(gap.from)).fold(0, i64::saturating_add);
    let mut message = format!(
        "{copy} lacks {records} offsets that its source deleted before they were copied, last {from} to {} of partition {partition}",
        to.saturating_sub(1)
    );
    if let [(partition, first), others @ ..] = aborted {
        let others = if others.is_empty() { "" } else { " and in other partitions" };
        message += &format!(
            "; it has also aborted the transactions that were open where a gap began, from offset {first} of partition \
             {partition} on{others}"
        );
    }
    let version = found_ms.wrapping_add(records).wrapping_add(aborted.len() as i64);
    Some(Loss { version, ..Loss::counted(format!("gap/{copy_id}"), records, message) })
}

/// Reports the records after a break of which it is unknown whether the copy had them before.
pub(crate) fn repeat_loss(copy: &str, copy_id: Uuid, map: &OffsetMap) -> Option<Loss> {
    let OffsetMap { partition, copy_offset, uncertain_len, .. } =
        Some(map).filter(|map| map.stage == FOLLOWING && map.uncertain_len > 0)?;
    let message = format!(
        "offsets {copy_offset} to {} of {copy}-{partition} may repeat records from before its break, which could not be compared",
        copy_offset + uncertain_len - 1
    );
    Some(Loss::new(format!("repeat/{copy_id}/{partition}/{copy_offset}"), message))
}

/// Names ascending ranges of offsets, unless all are empty.
pub(crate) fn listed(ranges: impl Iterator<Item = Range<i64>>) -> Option<String> {
    const SHOWN_MAX: usize = 8;
    let ranges: Vec<_> = ranges.filter(|range| !range.is_empty()).collect();
    let shown = |Range { start, end }: &Range<i64>| {
        if end - start == 1 { start.to_string() } else { format!("{start} to {}", end - 1) }
    };
    let (first, last) =
        (ranges.iter().take(SHOWN_MAX).map(shown).collect::<Vec<_>>().join(", "), ranges.last()?.end - 1);
    Some(match ranges.len().saturating_sub(SHOWN_MAX) {
        0 if ranges[0].start == last => format!("offset {first}"),
        0 => format!("offsets {first}"),
        more => format!("offsets {first} and {more} more ranges up to {last}"),
    })
}
