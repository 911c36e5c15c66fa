//! The current and target assignment of a member: Kafka's `ConsumerGroupCurrentMemberAssignmentValue` and
//! `ConsumerGroupTargetAssignmentMemberValue`, both v0.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::coordinator::{Reader, RecordError, Writer};

const CURRENT: &str = "a member's current assignment";
const TARGET: &str = "a member's target assignment";

/// Partitions by topic.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Partitions by topic, each with the epoch in which the member got it.
pub type OwnedPartitions = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// The reconciliation state of a member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// The member has reached its target.
    #[default]
    Stable,
    /// The member must revoke partitions before it moves to the next epoch.
    UnrevokedPartitions,
    /// The member is waiting for partitions that others have not released.
    UnreleasedPartitions,
    /// A newer broker wrote a state that this version does not know.
    Unknown,
}

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch. It is 0 for a new member, and -2 for a static member that has left temporarily.
    pub epoch: i32,
    /// The previous epoch, which the member sends if the last response was lost.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: MemberState,
    /// The assigned partitions.
    pub assigned: OwnedPartitions,
    /// The partitions that the member must revoke.
    pub revoking: OwnedPartitions,
}

impl MemberState {
    fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }

    fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => i8::MAX,
        }
    }
}

impl CurrentAssignment {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::of_value(bytes, CURRENT, 0, 0)?.0;
        let (epoch, previous_epoch, state) = (reader.i32()?, reader.i32()?, MemberState::from_code(reader.i8()?));
        let (assigned, revoking) = (decode_owned(&mut reader, epoch)?, decode_owned(&mut reader, epoch)?);
        reader.tagged(|_, _| ())?;
        Ok(Self { epoch, previous_epoch, state, assigned, revoking })
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(0, true);
        writer.i32(self.epoch);
        writer.i32(self.previous_epoch);
        writer.i8(self.state.code());
        encode_owned(&self.assigned, &mut writer)?;
        encode_owned(&self.revoking, &mut writer)?;
        writer.tagged(&[]);
        Ok(writer.out)
    }
}

/// Decodes owned partitions. Those without a stored epoch get the member epoch.
fn decode_owned(reader: &mut Reader<'_>, member_epoch: i32) -> Result<OwnedPartitions, RecordError> {
    let mut owned = OwnedPartitions::new();
    for _ in 0..reader.count()? {
        let (topic_id, partitions) = (reader.uuid()?, reader.i32s()?);
        let mut epochs = Ok(Vec::new());
        reader.tagged(|tag, field| {
            if tag == 0 && field != [0] {
                epochs = Reader::inside(field, CURRENT).i32s();
            }
        })?;
        let epochs = epochs?.into_iter().chain(std::iter::repeat(member_epoch));
        owned.entry(topic_id).or_default().extend(partitions.into_iter().zip(epochs));
    }
    Ok(owned)
}

fn encode_owned(owned: &OwnedPartitions, writer: &mut Writer) -> Result<(), RecordError> {
    writer.count(owned.len(), "an assignment")?;
    for (topic_id, partitions) in owned {
        writer.uuid(*topic_id);
        writer.i32s(partitions.keys().copied())?;
        let mut epochs = Writer::inside();
        epochs.i32s(partitions.values().copied())?;
        writer.tagged(&[(0, &epochs.out)]);
    }
    Ok(())
}

pub(super) fn decode_target(bytes: &[u8]) -> Result<Partitions, RecordError> {
    let mut reader = Reader::of_value(bytes, TARGET, 0, 0)?.0;
    let mut target = Partitions::new();
    for _ in 0..reader.count()? {
        let topic_id = reader.uuid()?;
        target.entry(topic_id).or_default().extend(reader.i32s()?);
        reader.tagged(|_, _| ())?;
    }
    reader.tagged(|_, _| ())?;
    Ok(target)
}

pub(super) fn encode_target(target: &Partitions) -> Result<Vec<u8>, RecordError> {
    let mut writer = Writer::new(0, true);
    writer.count(target.len(), "an assignment")?;
    for (topic_id, partitions) in target {
        writer.uuid(*topic_id);
        writer.i32s(partitions.iter().copied())?;
        writer.tagged(&[]);
    }
    writer.tagged(&[]);
    Ok(writer.out)
}
