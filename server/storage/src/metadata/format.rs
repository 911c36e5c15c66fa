//! The first level of `tidemark.version` for every metadata record, message between brokers and format on disk.
//!
//! A broker writes and sends a format only once the cluster has that level, so brokers of an older release never meet
//! it, and a rollback needs only a restart. The controller checks each metadata record that it appends. The code that
//! writes any other new format must ask [`Image::allows`](super::Image::allows). A test beside each decoder fails for
//! a number that has no row here.

use std::ops::RangeInclusive;

/// A family of numbered formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The versions of the metadata record with this kind byte.
    MetadataRecord(u8),
    /// The versions of the protocol between brokers, which the handshake negotiates.
    PeerProtocol,
    /// The kinds of calls between brokers.
    PeerCall,
    /// The kinds of requests to the controller. Each kind has its own responses.
    ControllerRequest,
    /// The kinds of requests from the controller to a partition's leader.
    LeaderRequest,
    /// The kinds of messages around forwarded client requests, without their sign.
    ForwardedRequest,
    /// The kinds of requests within a Raft group.
    RaftRequest,
    /// The versions of a Raft group's membership entry.
    Membership,
    /// `tidemark.format` in `meta.properties`.
    Directory,
    /// The versions of journal files and checkpoints.
    Journal,
    /// The kinds of journal records.
    JournalRecord,
    /// The versions of segments.
    Segment,
    /// The kinds of internal frames in a segment.
    InternalFrame,
    /// The versions of the records of share groups in `__consumer_offsets`, and of their requests between brokers.
    /// Version 1 stands for the states that list dead records, and for the settings of stored queues.
    ShareGroup,
    /// The versions of the rows in the topics of MQTT and of devices.
    DeviceState,
    /// The versions of what AMQP and STOMP need: the offsets that a transaction accepts, the rows of subscriptions, and the
    /// streams of unstored messages between brokers.
    Messaging,
    /// The versions of slices, of a partition's manifest, and of the commands that change it.
    Tiering,
    /// The versions of the records of streams groups in `__consumer_offsets`.
    StreamsGroup,
    /// The versions of the descriptions of records that were set aside.
    #[doc(hidden)]
    SetAside,
    /// The versions of what tenants and sites own: the rows about a tenant's further users, sites and remains, and the link's
    /// rows about rollouts, versions, secrets and certificates.
    #[doc(hidden)]
    Ownership,
    /// The versions of the indexes of times and of latest records, of the index in a slice, and of the topic settings
    /// `tidemark.payload*`.
    #[doc(hidden)]
    Indexes,
    /// The versions of routes with a pattern, corrected rows, a time zone, or a time at which their summary begins.
    #[doc(hidden)]
    RouteQuery,
}

/// The kinds, their versions, and the first level.
static METADATA_RECORDS: &[(RangeInclusive<u8>, RangeInclusive<u8>, i16)] = &[
    (1..=23, 0..=0, 0),
    (2..=2, 1..=2, 0),
    (4..=4, 1..=1, 0),
    (24..=28, 0..=0, 1),
    (25..=25, 1..=1, 2),
    (29..=33, 0..=0, 2),
    (34..=39, 0..=0, 3),
];

/// The family, its numbers, and the first level.
static OTHERS: &[(Format, RangeInclusive<u8>, i16)] = &[
    (Format::PeerProtocol, 1..=1, 0),
    (Format::PeerProtocol, 2..=2, 1),
    (Format::PeerProtocol, 3..=3, 2),
    (Format::PeerProtocol, 4..=4, 3),
    (Format::PeerCall, 1..=6, 0),
    (Format::PeerCall, 7..=7, 3),
    (Format::ControllerRequest, 1..=5, 0),
    (Format::ControllerRequest, 6..=6, 1),
    (Format::ControllerRequest, 7..=7, 3),
    (Format::ControllerRequest, 16..=16, 0),
    (Format::LeaderRequest, 1..=1, 0),
    (Format::ForwardedRequest, 1..=2, 0),
    (Format::RaftRequest, 1..=8, 0),
    (Format::RaftRequest, 9..=9, 1),
    (Format::Membership, 1..=1, 0),
    (Format::Directory, 2..=2, 0),
    (Format::Directory, 3..=3, 1),
    (Format::Journal, 2..=2, 0),
    (Format::JournalRecord, 1..=11, 0),
    (Format::JournalRecord, 12..=12, 1),
    (Format::Segment, 1..=2, 0),
    (Format::InternalFrame, 1..=6, 0),
    (Format::ShareGroup, 0..=0, 1),
    (Format::ShareGroup, 1..=1, 3),
    (Format::DeviceState, 0..=0, 1),
    (Format::Messaging, 0..=0, 2),
    (Format::Tiering, 0..=0, 2),
    (Format::StreamsGroup, 0..=0, 2),
    (Format::SetAside, 0..=0, 3),
    (Format::Ownership, 0..=0, 3),
    (Format::Indexes, 0..=0, 3),
    (Format::RouteQuery, 0..=0, 3),
];

impl Format {
    /// Returns the lowest level at which a broker may write this number of the family, or `None` if no release does.
    pub fn first_level(self, number: u8) -> Option<i16> {
        match self {
            Self::MetadataRecord(kind) => METADATA_RECORDS
                .iter()
                .find(|(kinds, versions, _)| kinds.contains(&kind) && versions.contains(&number))
                .map(|(.., level)| *level),
            _ => OTHERS
                .iter()
                .find(|(family, numbers, _)| *family == self && numbers.contains(&number))
                .map(|(.., level)| *level),
        }
    }

    /// Returns the highest number of the family that a broker may write at this level.
    pub fn newest_at(self, level: i16) -> u8 {
        (0..=u8::MAX).rfind(|number| self.first_level(*number).is_some_and(|first| first <= level)).unwrap_or(0)
    }

    /// Fails unless the table lists exactly the numbers that this program reads.
    #[cfg(any(test, feature = "test-hooks"))]
    #[doc(hidden)]
    pub fn assert_lists(self, is_read: impl Fn(u8) -> bool) {
        for number in 0..=u8::MAX {
            let level = self.first_level(number);
            assert_eq!(level.is_some(), is_read(number), "{self:?} {number}: correct its row in metadata/format.rs");
            assert!(
                level <= Some(super::feature::LEVEL_MAX),
                "{self:?} {number}: add its level in metadata/feature.rs"
            );
        }
    }
}
