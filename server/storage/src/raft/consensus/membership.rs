//! The encoding of a Raft membership in an internal frame.
//!
//! ```text
//! 1 u8, configs u8, each: voters u16, ids u64…; members u16, ids u64…          big endian; two configs while they change
//! ```

use std::collections::{BTreeMap, BTreeSet};

use openraft::EmptyNode;
use tidemark_record::FieldReader;

use super::config::RaftMembership;
use crate::raft::node_id::NodeId;

const VERSION: u8 = 1;

/// Encodes the payload of a membership frame, which follows the kind byte.
pub fn encode(membership: &RaftMembership) -> Vec<u8> {
    let configs = membership.get_joint_config();
    let mut out = vec![VERSION, configs.len() as u8];
    let put = |out: &mut Vec<u8>, ids: &mut dyn Iterator<Item = NodeId>| {
        let ids: Vec<NodeId> = ids.collect();
        out.extend_from_slice(&(ids.len() as u16).to_be_bytes());
        ids.iter().for_each(|id| out.extend_from_slice(&id.as_u64().to_be_bytes()));
    };
    configs.iter().for_each(|config| put(&mut out, &mut config.iter().copied()));
    put(&mut out, &mut membership.nodes().map(|(id, _)| *id));
    out
}

/// Decodes the payload of a membership frame. Returns `None` for other payloads, such as that of a solo log.
pub fn decode(words: &[u8]) -> Option<RaftMembership> {
    let mut rest = FieldReader::new(words);
    rest.byte().filter(|version| *version == VERSION)?;
    let configs: Option<Vec<BTreeSet<NodeId>>> = (0..rest.byte()?).map(|_| ids(&mut rest)).collect();
    let nodes: BTreeMap<NodeId, EmptyNode> = ids(&mut rest)?.into_iter().map(|id| (id, EmptyNode {})).collect();
    rest.is_empty().then_some(())?;
    RaftMembership::new(configs.filter(|configs| !configs.iter().any(BTreeSet::is_empty))?, nodes).ok()
}

fn ids(rest: &mut FieldReader<'_>) -> Option<BTreeSet<NodeId>> {
    (0..rest.short()?).map(|_| rest.be::<u64>().map(NodeId::from)).collect()
}

/// A membership of voters only.
pub fn of_voters(voters: &[NodeId]) -> RaftMembership {
    RaftMembership::new_with_defaults(vec![voters.iter().copied().collect()], [])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_round_trips_and_invalid_bytes_are_rejected() {
        let id = |broker| NodeId::new(broker, 7);
        let joint = RaftMembership::new_with_defaults(
            vec![[id(1), id(2)].into(), [id(2), id(3), id(-1)].into()],
            [id(1), id(4)],
        );
        let words = encode(&joint);
        assert_eq!(decode(&words), Some(joint));
        for len in 0..words.len() {
            assert_eq!(decode(&words[..len]), None);
        }
        assert_eq!(decode(&[&words[..], b"x"].concat()), None);
        assert_eq!(decode(&1_u32.to_be_bytes()), None);
        assert_eq!(decode(&[1, 1, 0, 0, 0, 0]), None, "a config without voters");
    }

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::Membership.assert_lists(|version| version == VERSION);
    }
}
