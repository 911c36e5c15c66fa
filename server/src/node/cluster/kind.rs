//! The kinds of calls between brokers.

/// The kind byte of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(in crate::node) enum Kind {
    /// Asks for a broker's state. Brokers without a cluster may send it, too.
    Hello = 1,
    /// A request of a Raft group's member.
    Raft = 2,
    /// A request from a broker to the controller.
    Controller = 3,
    /// An order from the controller to a partition leader.
    LeaderRequest = 4,
    /// A forwarded client request.
    Forward = 5,
    /// A request to join the metadata's Raft group.
    Join = 6,
    /// A sign of life, with the sender's standing.
    Ping = 7,
}

impl Kind {
    pub fn from_byte(byte: u8) -> Option<Self> {
        [Self::Hello, Self::Raft, Self::Controller, Self::LeaderRequest, Self::Forward, Self::Join, Self::Ping]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::PeerCall.assert_lists(|kind| Kind::from_byte(kind).is_some());
    }
}
