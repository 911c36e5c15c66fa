//! Reads the frames that a log's segments have beyond the journal, before recovery cuts them off. They are a second copy
//! of what a torn tail of the journal held.

use std::path::Path;

use uuid::Uuid;

use super::{FrameWalk, Log, LogEnd, frame::HEADER_FRAME_LEN, segment::Segment, segments_in};
use crate::os::disk::Disk;

/// An intact frame, and the end that the log had before it.
#[derive(Debug)]
pub(crate) struct SurplusFrame {
    pub bytes: Vec<u8>,
    pub index: u64,
    pub leader_epoch: i32,
    base_offset: i64,
    previous_epoch: i32,
    segment_base_offset: i64,
    position: u64,
}

impl SurplusFrame {
    /// Whether the frame is the first of its segment.
    pub fn opens_segment(&self) -> bool {
        self.position == HEADER_FRAME_LEN as u64
    }

    /// Whether the frame was written directly after the last frame of this log.
    ///
    /// A power cut can bring back bytes that were truncated. But two logs that end in the same epoch are both part of
    /// that leader's log, and no frame of the `current` epoch was ever truncated.
    pub fn follows(&self, log: &Log, current: i32) -> bool {
        let end = log.end();
        (self.opens_segment() || (self.segment_base_offset, self.position) == (end.segment_base_offset, end.position))
            && (self.index, self.base_offset, self.previous_epoch)
                == (end.next_index, end.next_offset, end.last_leader_epoch)
            && (self.leader_epoch == self.previous_epoch
                || (self.leader_epoch == current && current > self.previous_epoch))
    }

    /// Reads the frames from `next_index` on, up to the first bad one or until `bytes_left` are used up. `known` is a
    /// position that need not be searched from the start of its segment.
    pub fn read_all(
        disk: &dyn Disk,
        (dir, topic_id): (&Path, Uuid),
        known: &LogEnd,
        next_index: u64,
        bytes_left: &mut usize,
    ) -> Vec<Self> {
        let mut segments = Vec::new();
        for base_offset in segments_in(disk, dir).unwrap_or_default().into_iter().rev() {
            let Ok(segment) = Segment::found(disk, dir, base_offset, HEADER_FRAME_LEN as u64) else { continue };
            let Some(header) = segment.read_header(disk, dir).ok().filter(|header| header.topic_id == topic_id) else {
                continue;
            };
            let is_known =
                known.segment_base_offset == base_offset && known.position > 0 && known.next_index <= next_index;
            segments.push(match is_known {
                true => (segment, known.position, known.next_index, known.last_leader_epoch),
                false => (segment, HEADER_FRAME_LEN as u64, header.first_index, header.previous_epoch),
            });
            if header.first_index <= next_index {
                break;
            }
        }
        let mut frames = Vec::new();
        segments.into_iter().rev().try_for_each(|(segment, position, mut index, mut previous_epoch)| {
            let file = segment.file(disk, dir).ok()?;
            let mut walk = FrameWalk::new(file.clone(), &segment.path(dir), position, file.size().ok()?);
            while let Some(frame) = walk.next_frame().ok()? {
                let (leader_epoch, base_offset) = (frame.header.partition_leader_epoch, frame.header.base_offset);
                if index >= next_index {
                    *bytes_left = bytes_left.checked_sub(frame.header.size_in_bytes())?;
                    let bytes =
                        walk.read_frame(&frame).ok().filter(|bytes| tidemark_record::batch::verify(bytes).is_ok())?;
                    let (segment_base_offset, position) = (segment.base_offset, frame.position);
                    frames.push(Self {
                        bytes,
                        index,
                        leader_epoch,
                        base_offset,
                        previous_epoch,
                        segment_base_offset,
                        position,
                    });
                }
                (index, previous_epoch) = (index + 1, leader_epoch);
            }
            Some(())
        });
        frames
    }
}
