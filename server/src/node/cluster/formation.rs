//! Decides how a cluster forms. A broker with an empty directory contacts all voters. When none of them has a cluster,
//! the voter with the lowest id forms one, and the others adopt its id.
//!
//! A voter that lost its disk is therefore never mistaken for a new one. The others already have a cluster whose list
//! of directories lacks the new one, so it joins as a learner with a new incarnation instead of voting without its log.
//!
//! A single broker becomes a cluster in the same way: it is the only voter at first, and the others join with empty
//! directories. Once a cluster exists, the list of voters only names the brokers to contact.
//!
//! This module does no I/O. `discovery` sends the requests, and `raft::MetaProperties` stores the result.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The longest hello that is read.
const HELLO_BYTES_MAX: usize = 64 * 1024;

/// A broker's description of its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hello {
    /// Empty if the broker has no cluster yet.
    pub cluster_id: String,
    pub directory_id: String,
    /// The configured voters, as `1@host:port,…`.
    pub voters: String,
    /// The founding voters and their directory ids. Empty for a single broker.
    pub quorum: Vec<(i32, String)>,
}

impl Hello {
    pub fn encode(&self) -> Vec<u8> {
        let quorum: Vec<Value> = self.quorum.iter().map(|(id, directory)| json!([id, directory])).collect();
        let (cluster, directory, voters) = (&self.cluster_id, &self.directory_id, &self.voters);
        json!({ "cluster": cluster, "directory": directory, "voters": voters, "quorum": quorum })
            .to_string()
            .into_bytes()
    }

    /// Returns `None` if the message is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(bytes.get(..HELLO_BYTES_MAX.min(bytes.len()))?).ok()?;
        let text = |key: &str| value[key].as_str().map(str::to_owned);
        let member = |member: &Value| Some((i32::try_from(member[0].as_i64()?).ok()?, member[1].as_str()?.to_owned()));
        let quorum = value["quorum"].as_array()?.iter().map(member).collect::<Option<Vec<_>>>()?;
        Some(Self { cluster_id: text("cluster")?, directory_id: text("directory")?, voters: text("voters")?, quorum })
    }
}

/// The next step of the formation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Ask again later. The listed voters have not responded.
    Wait(Vec<i32>),
    /// This broker forms the cluster, with this quorum.
    Form(Vec<(i32, String)>),
    /// The cluster was formed with this directory in it.
    Formed { cluster_id: String, quorum: Vec<(i32, String)> },
    /// The cluster was formed without this directory.
    Join { cluster_id: String, quorum: Vec<(i32, String)> },
    /// This single broker becomes a cluster with this quorum.
    Grow(Vec<(i32, String)>),
    /// The brokers conflict, and an operator must act.
    Refuse(String),
}

/// Decides from the responses so far. `voters` lists all voters and may include this broker.
pub(super) fn decide(node_id: i32, own: &Hello, voters: &[i32], responses: &BTreeMap<i32, Hello>) -> Verdict {
    for (id, hello) in responses.iter().filter(|(_, hello)| hello.quorum.is_empty()) {
        if hello.voters != own.voters {
            return Verdict::Refuse(format!(
                "broker {id} was started with --voters {}, this one with {}: give all of them the same list",
                hello.voters, own.voters
            ));
        }
    }
    if !own.cluster_id.is_empty() {
        return decide_standalone(node_id, own, voters, responses);
    }
    let mut known = responses.iter().filter(|(_, hello)| !hello.cluster_id.is_empty());
    if let Some((_, Hello { cluster_id, .. })) = known.next() {
        if let Some((id, hello)) = known.find(|(_, hello)| hello.cluster_id != *cluster_id) {
            return Verdict::Refuse(format!(
                "broker {id} belongs to cluster {}, others to {cluster_id}: give it a directory of its own",
                hello.cluster_id
            ));
        }
        let Some(Hello { quorum, .. }) = responses.values().find(|hello| !hello.quorum.is_empty()) else {
            // The peer is a former single broker that is also still waiting.
            return Verdict::Wait(Vec::new());
        };
        let (cluster_id, quorum) = (cluster_id.clone(), quorum.clone());
        let member = quorum.iter().any(|(id, directory)| *id == node_id && *directory == own.directory_id);
        return if member { Verdict::Formed { cluster_id, quorum } } else { Verdict::Join { cluster_id, quorum } };
    }
    let missing = missing(node_id, voters, responses);
    if voters.iter().min() != Some(&node_id) || !missing.is_empty() {
        return Verdict::Wait(missing);
    }
    let mut quorum: Vec<(i32, String)> =
        responses.iter().map(|(id, hello)| (*id, hello.directory_id.clone())).collect();
    quorum.push((node_id, own.directory_id.clone()));
    quorum.sort();
    Verdict::Form(quorum)
}

/// Decides for a directory that holds the data of a single broker.
fn decide_standalone(node_id: i32, own: &Hello, voters: &[i32], responses: &BTreeMap<i32, Hello>) -> Verdict {
    let Hello { cluster_id, directory_id, .. } = own;
    let refused = |why: String| Verdict::Refuse(format!("the directory holds the data of cluster {cluster_id}, {why}"));
    if let Some((id, other)) = responses.iter().find(|(_, other)| !other.cluster_id.is_empty()) {
        return refused(match other.cluster_id == *cluster_id {
            // The original directory recorded its quorum before any broker could join.
            true => {
                format!("which broker {id} belongs to already: this is an older copy; start with an empty directory")
            }
            false => {
                format!("and broker {id} belongs to cluster {}: join it with an empty directory", other.cluster_id)
            }
        });
    }
    if !voters.contains(&node_id) {
        return refused(format!(
            "and --voters does not name broker {node_id}: add it to form a cluster from this data, or join another cluster with an empty directory"
        ));
    }
    match missing(node_id, voters, responses) {
        missing if missing.is_empty() => Verdict::Grow(vec![(node_id, directory_id.clone())]),
        missing => Verdict::Wait(missing),
    }
}

/// Voters that have not answered.
fn missing(node_id: i32, voters: &[i32], responses: &BTreeMap<i32, Hello>) -> Vec<i32> {
    voters.iter().filter(|id| **id != node_id && !responses.contains_key(id)).copied().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VOTERS: [i32; 3] = [1, 2, 3];

    fn fresh(id: i32) -> Hello {
        Hello { cluster_id: String::new(), directory_id: format!("d{id}"), voters: "list".into(), quorum: Vec::new() }
    }

    fn formed(id: i32) -> Hello {
        let quorum = VOTERS.map(|id| (id, format!("d{id}"))).to_vec();
        Hello { cluster_id: "c".into(), quorum, ..fresh(id) }
    }

    #[test]
    fn the_lowest_voter_forms_the_cluster_once_all_have_answered() {
        let responses = |ids: &[i32]| ids.iter().map(|id| (*id, fresh(*id))).collect();
        assert_eq!(decide(1, &fresh(1), &VOTERS, &responses(&[2])), Verdict::Wait(vec![3]));
        assert_eq!(decide(1, &fresh(1), &VOTERS, &responses(&[2, 3])), Verdict::Form(formed(1).quorum));
        assert_eq!(decide(2, &fresh(2), &VOTERS, &responses(&[1, 3])), Verdict::Wait(vec![]));
        assert_eq!(
            decide(9, &fresh(9), &VOTERS, &responses(&[1, 2, 3])),
            Verdict::Wait(vec![]),
            "a broker that is not a voter forms no cluster"
        );
        assert!(matches!(decide(1, &fresh(1), &[1], &responses(&[])), Verdict::Form(quorum) if quorum.len() == 1));
    }

    #[test]
    fn the_others_follow_and_a_lost_disk_rejoins() {
        let responses = BTreeMap::from([(1, formed(1))]);
        let quorum = formed(1).quorum;
        let cluster_id = "c".to_owned();
        assert_eq!(
            decide(2, &fresh(2), &VOTERS, &responses),
            Verdict::Formed { cluster_id: cluster_id.clone(), quorum: quorum.clone() }
        );
        let wiped = Hello { directory_id: "new".into(), ..fresh(2) };
        assert_eq!(
            decide(2, &wiped, &VOTERS, &responses),
            Verdict::Join { cluster_id: cluster_id.clone(), quorum: quorum.clone() }
        );
        // This also applies to the founder.
        let responses = BTreeMap::from([(2, formed(2)), (3, fresh(3))]);
        let wiped = Hello { directory_id: "new".into(), ..fresh(1) };
        assert_eq!(decide(1, &wiped, &VOTERS, &responses), Verdict::Join { cluster_id, quorum });
    }

    fn standalone(id: i32, cluster_id: &str) -> Hello {
        Hello { cluster_id: cluster_id.into(), ..fresh(id) }
    }

    #[test]
    fn a_single_brokers_data_become_a_clusters_once_all_voters_are_known_to_be_empty() {
        let responses = |hellos: &[(i32, Hello)]| hellos.iter().cloned().collect::<BTreeMap<_, _>>();
        let alone = vec![(1, "d1".to_owned())];
        assert_eq!(decide(1, &standalone(1, "c"), &[1], &responses(&[])), Verdict::Grow(alone.clone()));
        let second = standalone(2, "c");
        assert_eq!(decide(2, &second, &VOTERS, &responses(&[(1, fresh(1))])), Verdict::Wait(vec![3]));
        let all = responses(&[(1, fresh(1)), (3, fresh(3))]);
        assert_eq!(decide(2, &second, &VOTERS, &all), Verdict::Grow(vec![(2, "d2".to_owned())]));
        // The lowest voter waits instead of forming a second cluster, and then joins.
        assert_eq!(decide(1, &fresh(1), &VOTERS, &responses(&[(2, second), (3, fresh(3))])), Verdict::Wait(vec![]));
        let grown = Hello { quorum: alone.clone(), ..standalone(1, "c") };
        let joins = Verdict::Join { cluster_id: "c".into(), quorum: alone };
        assert_eq!(decide(3, &fresh(3), &[1], &responses(&[(1, grown)])), joins);
    }

    #[test]
    fn data_of_two_clusters_are_never_merged() {
        let responses = |id: i32, hello: Hello| BTreeMap::from([(id, hello)]);
        let refused = |verdict: Verdict| match verdict {
            Verdict::Refuse(why) => why,
            other => panic!("{other:?}"),
        };
        let other = refused(decide(1, &standalone(1, "mine"), &VOTERS, &responses(2, standalone(2, "theirs"))));
        assert!(other.contains("cluster mine") && other.contains("broker 2 belongs to cluster theirs"), "{other}");
        let joins = refused(decide(4, &standalone(4, "mine"), &VOTERS, &responses(1, formed(1))));
        assert!(joins.contains("cluster mine") && joins.contains("cluster c"), "{joins}");
        assert!(
            refused(decide(4, &standalone(4, "mine"), &VOTERS, &responses(1, fresh(1))))
                .contains("does not name broker 4")
        );
        assert!(refused(decide(1, &standalone(1, "c"), &VOTERS, &responses(2, formed(2)))).contains("older copy"));
    }

    #[test]
    fn an_existing_cluster_is_joined_regardless_of_its_voter_list() {
        let other_list = Hello { voters: "other".into(), ..formed(2) };
        let verdict = decide(9, &fresh(9), &VOTERS, &BTreeMap::from([(2, other_list)]));
        assert!(matches!(verdict, Verdict::Join { .. }), "{verdict:?}");
    }

    #[test]
    fn mismatches_are_rejected_with_their_reason() {
        let other_list = Hello { voters: "other".into(), ..fresh(2) };
        let refused = decide(1, &fresh(1), &VOTERS, &BTreeMap::from([(2, other_list)]));
        assert!(matches!(refused, Verdict::Refuse(why) if why.contains("broker 2")));
        let other_cluster = Hello { cluster_id: "x".into(), ..formed(3) };
        let refused = decide(1, &fresh(1), &VOTERS, &BTreeMap::from([(2, formed(2)), (3, other_cluster)]));
        assert!(matches!(refused, Verdict::Refuse(why) if why.contains("broker 3")));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Hello::decode(&bytes);
        }
    }

    #[test]
    fn a_hello_round_trips() {
        assert_eq!(Hello::decode(&formed(2).encode()), Some(formed(2)));
        assert_eq!(Hello::decode(b"{}"), None);
    }
}
