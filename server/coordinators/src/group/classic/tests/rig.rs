//! A test fixture with one group, a manual clock and a fake log.

use bytes::Bytes;

use crate::group::{
    classic::{CurrentTime, DelayedResponse, Effects, Group, Step, Store, Token},
    config::GroupConfig,
    error::GroupError,
    message::{GroupState, Heartbeat, JoinError, JoinGroup, JoinResponse, LeavingMember, SyncGroup, SyncResponse},
};

pub const NOW: i64 = 1_800_000_000_000;
pub const SESSION_MS: i32 = 10_000;
pub const REBALANCE_MS: i32 = 60_000;

pub struct Rig {
    pub group: Group,
    pub config: GroupConfig,
    pub now_ms: u64,
    pub responses: Vec<DelayedResponse>,
    pub stores: Vec<Store>,
    next_token: u64,
    next_id: u64,
}

impl Rig {
    pub fn new() -> Self {
        let config = GroupConfig::default();
        let group = Group::new("g", CurrentTime { mono_ms: 0, wall_ms: NOW });
        Self { group, config, now_ms: 0, responses: Vec::new(), stores: Vec::new(), next_token: 0, next_id: 0 }
    }

    pub fn at(&self) -> CurrentTime {
        CurrentTime { mono_ms: self.now_ms, wall_ms: NOW + self.now_ms as i64 }
    }

    pub fn step<R>(&mut self, act: impl FnOnce(&mut Group, &mut Step<'_>) -> R) -> R {
        let mut out = Effects::default();
        let now = self.at();
        let result = act(&mut self.group, &mut Step { now, config: &self.config, out: &mut out });
        self.responses.append(&mut out.responses);
        self.stores.append(&mut out.stores);
        result
    }

    pub fn token(&mut self) -> Token {
        self.next_token += 1;
        Token(self.next_token)
    }

    /// Sends a join; its response may come later.
    pub fn send_join(&mut self, request: JoinGroup) -> Token {
        let token = self.token();
        self.next_id += 1;
        let id = self.next_id.to_string();
        self.step(|group, step| group.join(request, token, || id, step));
        token
    }

    /// Sends a sync; its response may come later.
    pub fn send_sync(&mut self, member_id: &str, generation_id: i32, assignments: &[(&str, &'static str)]) -> Token {
        let token = self.token();
        let assigned =
            |(member_id, text): &(&str, &'static str)| ((*member_id).to_owned(), Bytes::from_static(text.as_bytes()));
        let request = SyncGroup {
            group_id: "g".to_owned(),
            generation_id,
            member_id: member_id.to_owned(),
            group_instance_id: None,
            protocol_type: None,
            protocol_name: None,
            assignments: assignments.iter().map(assigned).collect(),
        };
        self.step(|group, step| group.sync(request, token, step));
        token
    }

    /// The response to a join, which must be there.
    pub fn joined(&mut self, token: Token) -> Result<JoinResponse, JoinError> {
        let is_it = |response: &DelayedResponse| matches!(response, DelayedResponse::Join(to, _) if *to == token);
        match self.take(is_it) {
            Some(DelayedResponse::Join(_, response)) => response,
            _ => panic!("no answer to {token:?}"),
        }
    }

    /// The response to a sync, which must be there.
    pub fn synced(&mut self, token: Token) -> Result<SyncResponse, GroupError> {
        let is_it = |response: &DelayedResponse| matches!(response, DelayedResponse::Sync(to, _) if *to == token);
        match self.take(is_it) {
            Some(DelayedResponse::Sync(_, response)) => response,
            _ => panic!("no answer to {token:?}"),
        }
    }

    fn take(&mut self, is_it: impl Fn(&DelayedResponse) -> bool) -> Option<DelayedResponse> {
        let at = self.responses.iter().position(is_it)?;
        Some(self.responses.remove(at))
    }

    /// Commits all pending writes.
    pub fn commit(&mut self) {
        for store in std::mem::take(&mut self.stores) {
            self.step(|group, step| group.stored(store.id, Ok(()), step));
        }
    }

    /// Fails all pending writes.
    pub fn fail(&mut self, error: GroupError) {
        for store in std::mem::take(&mut self.stores) {
            self.step(|group, step| group.stored(store.id, Err(error), step));
        }
    }

    /// Advances the clock and runs the group's timers.
    pub fn pass(&mut self, ms: u64) {
        let until = self.now_ms + ms;
        while self.group.wakes_ms() <= until {
            self.now_ms = self.now_ms.max(self.group.wakes_ms());
            self.step(Group::tick);
        }
        self.now_ms = until;
    }

    pub fn heartbeat(&mut self, member_id: &str, generation_id: i32) -> Result<(), GroupError> {
        let (group_id, member_id) = ("g".to_owned(), member_id.to_owned());
        let request = Heartbeat { group_id, generation_id, member_id, group_instance_id: None };
        self.step(|group, step| group.heartbeat(&request, step))
    }

    pub fn leave(&mut self, member_id: &str, instance_id: Option<&str>) -> Option<GroupError> {
        let (member_id, group_instance_id) = (member_id.to_owned(), instance_id.map(str::to_owned));
        let leaving = LeavingMember { member_id, group_instance_id, reason: None };
        self.step(|group, step| group.leave(vec![leaving], step)).unwrap()[0].error
    }

    pub fn state(&self) -> GroupState {
        self.group.state
    }

    /// A stable group of dynamic members, each with its number as its assignment. The first is the leader.
    pub fn stable(members: usize) -> (Self, Vec<String>) {
        let mut rig = Self::new();
        let tokens: Vec<_> = (0..members).map(|_| rig.send_join(join(""))).collect();
        rig.pass(6000);
        let joined: Vec<_> = tokens.into_iter().map(|token| rig.joined(token).unwrap()).collect();
        let ids: Vec<String> = joined.iter().map(|joined| joined.member_id.clone()).collect();
        let leader = joined[0].leader.clone();
        let numbers = ["0", "1", "2", "3", "4", "5", "6", "7"];
        let assigned: Vec<_> = ids.iter().map(String::as_str).zip(numbers).collect();
        let tokens: Vec<_> = ids.iter().filter(|id| **id != leader).map(|id| rig.send_sync(id, 1, &[])).collect();
        let led = rig.send_sync(&leader, 1, &assigned);
        rig.commit();
        tokens.into_iter().chain([led]).for_each(|token| drop(rig.synced(token).unwrap()));
        assert_eq!((rig.state(), rig.responses.len()), (GroupState::Stable, 0));
        (rig, ids)
    }
}

pub fn join(member_id: &str) -> JoinGroup {
    JoinGroup {
        group_id: "g".to_owned(),
        member_id: member_id.to_owned(),
        group_instance_id: None,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"r")), ("rr".to_owned(), Bytes::from_static(b"R"))],
        reason: None,
        requires_known_member_id: false,
        supports_skipping_assignment: true,
    }
}

pub fn static_join(instance_id: &str) -> JoinGroup {
    JoinGroup { group_instance_id: Some(instance_id.to_owned()), ..join("") }
}
