//! The value of `tidemark.share.deleted.at`, such as `TOPIC-ID=7/0//12`. It has the offset of each partition in turn.

use std::{collections::BTreeMap, fmt};

use tidemark_wire::queue_admin::items;
use uuid::Uuid;

use super::PartitionId;

/// The offsets at which a deleted queue begins again.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletedAt(pub BTreeMap<PartitionId, i64>);

impl DeletedAt {
    /// Leaves out what it cannot read.
    pub(super) fn parse(text: &str) -> Self {
        let mut all = BTreeMap::new();
        for (id, offsets) in items(text).filter_map(|topic| topic.split_once('=')) {
            let Ok(id) = Uuid::parse_str(id) else { continue };
            let numbered = (0..).zip(offsets.split('/'));
            all.extend(numbered.filter_map(|(index, offset)| Some(((id, index), offset.parse().ok()?))));
        }
        Self(all)
    }
}

impl fmt::Display for DeletedAt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut last = None;
        for (&(id, index), offset) in &self.0 {
            let before = match last.replace((id, index)) {
                Some((last_id, last_index)) if last_id == id => last_index,
                other => {
                    write!(out, "{}{}=", if other.is_some() { "," } else { "" }, id.simple())?;
                    0
                }
            };
            write!(out, "{}{offset}", "/".repeat((index - before).max(0) as usize))?;
        }
        Ok(())
    }
}

#[test]
fn the_text_keeps_every_offset() {
    let [one, other] = [1, 2].map(Uuid::from_u128);
    let ends = DeletedAt([((one, 0), 7), ((one, 1), 0), ((one, 3), 12), ((other, 2), 5)].into());
    assert_eq!(DeletedAt::parse(&ends.to_string()), ends);
}
