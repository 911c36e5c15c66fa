//! Checks the invariants of a classic group under random requests, timing and failures.
//!
//! Each token is eventually answered exactly once. A generation has one leader, protocol and set of members. Members
//! receive only the committed assignment of their generation's leader. Fenced or removed members never commit. A stable
//! group's record matches what its members received.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;

use super::rig::{Rig, join, static_join};
use crate::{
    group::{
        classic::{DelayedResponse, Group, StoreId, Token},
        error::GroupError,
        message::{GroupState, JoinGroup},
    },
    os::random::Random,
};

/// The model of one client, with the id and generation that it last received.
#[derive(Debug, Clone, Default)]
struct Client {
    instance_id: Option<String>,
    member_id: String,
    generation: i32,
    leads: Option<Vec<String>>,
    waits: Option<Token>,
    next: NextRequest,
}

/// The next request of a well-behaved client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum NextRequest {
    #[default]
    Join,
    Sync,
    Heartbeat,
}

struct Model {
    rig: Rig,
    random: Random,
    clients: Vec<Client>,
    /// The client, member id and generation of each waiting request.
    waiting: HashMap<Token, (usize, String, i32)>,
    answered: HashSet<Token>,
    /// Leader and protocol of each generation that was given out.
    generations: BTreeMap<i32, (String, Option<String>)>,
    /// The generation and the leader's assignments of each pending write.
    written: HashMap<StoreId, (i32, HashMap<String, Bytes>)>,
    /// The committed assignments by generation. The first one applies.
    assigned: HashMap<i32, Vec<HashMap<String, Bytes>>>,
    /// Ids that were fenced.
    fenced: HashSet<String>,
    seen: EventCounts,
}

/// Counts the events that occurred, to prove that the test exercised them.
#[derive(Debug, Default, Clone, Copy)]
struct EventCounts {
    assignments: usize,
    takeovers: usize,
    failed: usize,
    fenced: usize,
}

impl Model {
    fn new(seed: u64) -> Self {
        let random = Random::seeded(seed);
        let mut rig = Rig::new();
        rig.config.initial_rebalance_delay_ms = [0, 1000, 3000][random.below(3) as usize];
        rig.config.group_size_max = [3, 100][random.below(2) as usize];
        let clients = (0..6).map(|number| Client {
            instance_id: (number < 3).then(|| format!("i{}", number % 2)),
            ..Client::default()
        });
        Self {
            rig,
            random,
            clients: clients.collect(),
            waiting: HashMap::new(),
            answered: HashSet::new(),
            generations: BTreeMap::new(),
            written: HashMap::new(),
            assigned: HashMap::new(),
            fenced: HashSet::new(),
            seen: EventCounts::default(),
        }
    }

    fn join(&mut self, client_index: usize) {
        let client = &self.clients[client_index];
        let names = [&["range", "rr"][..], &["rr", "range"], &["range"]][self.random.below(3) as usize];
        let protocols = names.iter().map(|name| ((*name).to_owned(), Bytes::from(vec![self.random.below(2) as u8])));
        let base = client.instance_id.as_deref().map_or_else(|| join(""), static_join);
        let request = JoinGroup {
            member_id: client.member_id.clone(),
            protocols: protocols.collect(),
            requires_known_member_id: self.random.below(2) == 0,
            ..base
        };
        let before: HashSet<StoreId> = self.rig.stores.iter().map(|store| store.id).collect();
        let token = self.rig.send_join(request);
        self.note_written(&before);
        self.waits(client_index, token);
    }

    fn waits(&mut self, client_index: usize, token: Token) {
        let client = &self.clients[client_index];
        self.waiting.insert(token, (client_index, client.member_id.clone(), client.generation));
        self.clients[client_index].waits = Some(token);
    }

    fn sync(&mut self, client_index: usize) {
        let client = self.clients[client_index].clone();
        let names = ["a", "b", "c", "d"];
        let assigned: Vec<(&str, &'static str)> =
            client.leads.iter().flatten().map(String::as_str).zip(names).collect();
        let before: HashSet<StoreId> = self.rig.stores.iter().map(|store| store.id).collect();
        let token = self.rig.send_sync(&client.member_id, client.generation, &assigned);
        self.note_written(&before);
        self.waits(client_index, token);
    }

    fn note_written(&mut self, before: &HashSet<StoreId>) {
        for store in self.rig.stores.iter().filter(|store| !before.contains(&store.id)) {
            let members = store.value.members.iter();
            let assignments = members.map(|member| (member.member_id.clone(), member.assignment.clone())).collect();
            self.written.insert(store.id, (store.value.generation, assignments));
        }
    }

    fn commit_offset(&mut self, client_index: usize) {
        let client = self.clients[client_index].clone();
        let (instance_id, generation) = (client.instance_id.as_deref(), client.generation);
        let allowed = self.rig.step(|group, step| group.check_commit(&client.member_id, instance_id, generation, step));
        if allowed.is_ok() && !client.member_id.is_empty() {
            assert!(!self.fenced.contains(&client.member_id), "a fenced id commits");
            assert_eq!(self.rig.group.generation_id, generation, "a commit of another generation");
            assert!(self.rig.group.members.contains_key(&client.member_id));
        }
    }

    /// Commits or fails one pending write.
    fn settle(&mut self) {
        if self.rig.stores.is_empty() {
            return;
        }
        let store = self.rig.stores.remove(0);
        let result = if self.random.below(5) == 0 { Err(GroupError::NotCoordinator) } else { Ok(()) };
        if let (Ok(()), Some((generation, assignments))) = (result, self.written.get(&store.id)) {
            self.assigned.entry(*generation).or_default().push(assignments.clone());
        }
        self.seen.failed += usize::from(result.is_err());
        let (state, before) = (self.rig.state(), self.rig.responses.len());
        self.rig.step(|group, step| group.stored(store.id, result, step));
        let is_takeover = result.is_ok() && state == GroupState::Stable && self.rig.responses.len() > before;
        self.seen.takeovers += usize::from(is_takeover);
    }

    fn take_responses(&mut self) {
        for response in std::mem::take(&mut self.rig.responses) {
            let (DelayedResponse::Join(token, _) | DelayedResponse::Sync(token, _)) = &response;
            assert!(self.answered.insert(*token), "two answers to {token:?}");
            let (client_index, member_id, generation) =
                self.waiting.remove(token).expect("a response has no waiting client");
            let is_latest = self.clients[client_index].waits == Some(*token);
            match response {
                DelayedResponse::Join(_, Ok(joined)) => {
                    let known = (joined.leader.clone(), joined.protocol_name.clone());
                    let protocol = &self.generations.entry(joined.generation_id).or_insert(known).1;
                    assert_eq!(protocol, &joined.protocol_name, "each generation has one protocol");
                    let newest = *self.generations.keys().next_back().unwrap();
                    assert!(joined.generation_id == newest, "a response has an old generation");
                    let leads = !joined.members.is_empty() && !joined.skip_assignment;
                    let ids: Vec<String> = joined.members.into_iter().map(|member| member.member_id).collect();
                    if is_latest {
                        let client = &mut self.clients[client_index];
                        client.member_id = joined.member_id;
                        client.generation = joined.generation_id;
                        client.leads = leads.then_some(ids);
                        client.next = NextRequest::Sync;
                    }
                }
                DelayedResponse::Join(_, Err(refused)) => {
                    let before = self.clients[client_index].member_id.clone();
                    if refused.error == GroupError::FencedInstanceId {
                        self.fenced.insert(refused.member_id.clone());
                        self.seen.fenced += 1;
                    }
                    if is_latest {
                        let keeps = refused.error == GroupError::RebalanceInProgress;
                        self.clients[client_index].member_id = match refused.error {
                            GroupError::MemberIdRequired => refused.member_id,
                            _ if keeps => before,
                            _ => String::new(),
                        };
                    }
                }
                DelayedResponse::Sync(_, Ok(synced)) => {
                    self.seen.assignments += usize::from(!synced.assignment.is_empty());
                    let known = self.assigned.get(&generation).into_iter().flatten();
                    let fits = |assigned: &HashMap<String, Bytes>| assigned.get(&member_id) == Some(&synced.assignment);
                    assert!(known.into_iter().any(fits), "an assignment did not come from the leader");
                    self.reported(client_index, is_latest, NextRequest::Heartbeat);
                }
                DelayedResponse::Sync(_, Err(GroupError::RebalanceInProgress)) => {
                    self.reported(client_index, is_latest, NextRequest::Join)
                }
                DelayedResponse::Sync(_, Err(_)) if is_latest => self.forgets(client_index),
                DelayedResponse::Sync(_, Err(_)) => {}
            }
            if is_latest {
                self.clients[client_index].waits = None;
            }
        }
    }

    fn reported(&mut self, client_index: usize, is_latest: bool, next: NextRequest) {
        if is_latest {
            self.clients[client_index].next = next;
        }
    }

    fn check(&self) {
        let group = &self.rig.group;
        let joining = group.members.values().filter(|member| member.joining.is_some()).count();
        assert_eq!(group.joining, joining);
        let waits = |token: &Token| self.waiting.contains_key(token);
        let held = group.members.values().flat_map(|member| member.joining.into_iter().chain(member.syncing));
        let held: HashSet<Token> = held.collect();
        assert!(held.iter().all(waits), "the group holds a token without a waiting client");
        assert_eq!(held.len(), self.waiting.len(), "a response was lost");
        for (instance_id, member_id) in &group.statics {
            assert_eq!(group.members[member_id].instance_id.as_ref(), Some(instance_id));
        }
        assert_eq!(group.leader.is_some(), !group.members.is_empty());
        assert!(group.leader.as_ref().is_none_or(|leader| group.members.contains_key(leader)));
        if matches!(group.state, GroupState::Stable | GroupState::CompletingRebalance) {
            assert!(!group.members.is_empty() && group.protocol_name.is_some());
        }
        if group.state == GroupState::Empty {
            assert!(group.members.is_empty());
        }
        let due = group.members.values().filter_map(|member| member.session_ends_ms).min().unwrap_or(u64::MAX);
        assert!(group.wakes_ms <= due, "a session would expire without a deadline");
    }

    /// Sends the next request of a well-behaved client.
    fn behave(&mut self, client_index: usize) {
        match self.clients[client_index].next {
            NextRequest::Join => self.join(client_index),
            NextRequest::Sync => self.sync(client_index),
            NextRequest::Heartbeat => self.heartbeat(client_index),
        }
    }

    fn heartbeat(&mut self, client_index: usize) {
        let client = self.clients[client_index].clone();
        match self.rig.heartbeat(&client.member_id, client.generation) {
            Ok(()) => {}
            Err(GroupError::RebalanceInProgress) => self.clients[client_index].next = NextRequest::Join,
            Err(_) => self.forgets(client_index),
        }
    }

    /// Restarts a client, which keeps only its instance id.
    fn forgets(&mut self, client_index: usize) {
        let instance_id = self.clients[client_index].instance_id.clone();
        self.clients[client_index] = Client { instance_id, ..Client::default() };
    }

    fn disturb(&mut self, client_index: usize) {
        match self.random.below(8) {
            // A client that lost its connection asks again.
            0 | 1 => self.join(client_index),
            2 => self.sync(client_index),
            3 | 4 => self.forgets(client_index),
            5 => {
                let client = self.clients[client_index].clone();
                let _ = self.rig.leave(&client.member_id, client.instance_id.as_deref());
                self.forgets(client_index);
            }
            _ => self.rig.pass(self.random.below(20_000)),
        }
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            let client_index = self.random.below(self.clients.len() as u64) as usize;
            let idle = self.clients[client_index].waits.is_none();
            match self.random.below(40) {
                0..=19 if idle => self.behave(client_index),
                20..=24 => self.commit_offset(client_index),
                25..=31 => self.settle(),
                32..=37 => self.rig.pass(self.random.below(1500)),
                38 if self.random.below(2) == 0 => self.disturb(client_index),
                _ => {}
            }
            self.take_responses();
            self.check();
        }
    }

    /// With a working log and no new requests, all requests are answered and the group eventually empties.
    fn heal(&mut self) {
        for _ in 0..200 {
            while !self.rig.stores.is_empty() {
                self.settle();
            }
            self.rig.pass(60_000);
            self.take_responses();
        }
        assert!(self.waiting.is_empty(), "{} wait for ever", self.waiting.len());
        assert_eq!(self.rig.state(), GroupState::Empty);
        assert_eq!(self.rig.group.wakes_ms, u64::MAX, "nothing is due any more");
        assert!(self.rig.group.is_unused());
    }
}

#[test]
fn invariants_hold_for_random_histories() {
    let mut all = EventCounts::default();
    for seed in 0..300 {
        let mut model = Model::new(seed);
        let ran = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            model.run(400);
            model.heal();
        }));
        if let Err(panic) = ran {
            eprintln!("seed {seed}: {:?}", model.rig.group);
            std::panic::resume_unwind(panic);
        }
        let EventCounts { assignments, takeovers, failed, fenced } = model.seen;
        all.assignments += assignments;
        all.takeovers += takeovers;
        all.failed += failed;
        all.fenced += fenced;
    }
    assert!(all.assignments > 500 && all.takeovers > 50 && all.failed > 100 && all.fenced > 100, "{all:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| {
        let mut model = Model::new(seed);
        model.run(400);
        format!("{:?}", Group::described(&model.rig.group))
    };
    assert_eq!(trace(7), trace(7));
}
