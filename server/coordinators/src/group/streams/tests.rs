//! Members that join, fail and miss responses at random, and the rules of the assignor and of internal topics.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_wire::streams::{stored::Task, *};

use super::{
    Group, StreamsError, StreamsGroupConfig, StreamsHeartbeat, StreamsSettings,
    assign::{Candidate, assign},
    group::Step,
    layout::{self, Layout},
};
use crate::{
    group::{GroupError, consumer::Topics, record::RecordKey},
    metadata::{Image, MetadataRecord, first_replicas},
    os::random::Random,
};

fn internal(name: &str) -> Vec<InternalTopic> {
    vec![InternalTopic { name: name.into(), ..Default::default() }]
}

/// The second part joins what the first has repartitioned with a table.
fn topology() -> Topology {
    let first = Subtopology {
        id: "0".into(),
        source_topics: vec!["in".into()],
        repartition_sinks: vec!["by-key".into()],
        ..Default::default()
    };
    let second = Subtopology {
        id: "1".into(),
        source_topics: vec!["table".into()],
        repartition_sources: internal("by-key"),
        changelogs: internal("log"),
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            repartition_sources: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

const TOPICS: [(&str, i32); 4] = [("in", 3), ("table", 5), ("by-key", 5), ("log", 5)];

struct Rig {
    group: Group,
    settings: StreamsSettings,
    topics: Topics,
    now_ms: u64,
    log: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Rig {
    fn new() -> Self {
        let mut image = Image::default();
        for ((name, count), topic_id) in TOPICS.into_iter().zip((1..).map(uuid::Uuid::from_u128)) {
            image.apply(&MetadataRecord::CreateTopic { topic_id, name: name.into() });
            for partition in 0..count {
                image.apply(&MetadataRecord::CreatePartition { topic_id, partition, replicas: first_replicas(&[1]) });
            }
        }
        let settings = StreamsSettings { standbys: 1, ..StreamsGroupConfig::default().usual };
        Self {
            group: Group::new("g"),
            settings,
            topics: Topics::default().renewed(&image),
            now_ms: 0,
            log: BTreeMap::new(),
        }
    }

    fn step<R>(
        &mut self,
        is_written: bool,
        act: impl FnOnce(&mut Group, &Step<'_>) -> Result<R, StreamsError>,
    ) -> Result<R, StreamsError> {
        let step = Step { now_ms: self.now_ms, settings: &self.settings, group_size_max: 100, topics: &self.topics };
        self.group.change(&step, act, |records| is_written.then(|| self.log.extend(records)).ok_or(GroupError::Unknown))
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        if self.group.wakes_ms() <= self.now_ms {
            self.step(true, |group, step| {
                group.tick(step);
                Ok(())
            })
            .unwrap();
        }
    }

    fn beat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        is_written: bool,
    ) -> Result<StreamsGroupHeartbeatResponse, StreamsError> {
        let heartbeat = StreamsHeartbeat { request: request.clone(), ..Default::default() };
        self.step(is_written, |group, step| group.heartbeat(&heartbeat, step))
    }

    /// Sends a member's heartbeat, and lets the member obey the response.
    fn follow(&mut self, member: &mut StreamsGroupHeartbeatRequest) {
        let response = self.beat(member, true).unwrap();
        (member.member_epoch, member.topology) = (response.member_epoch, None);
        if response.active_tasks.is_some() {
            (member.active_tasks, member.standby_tasks) = (response.active_tasks, response.standby_tasks);
        }
    }

    fn change_coordinator(&mut self) {
        let before = std::mem::replace(&mut self.group, Group::new("g"));
        for (key, value) in &self.log {
            let Ok(RecordKey::StreamsGroup { key, .. }) = RecordKey::decode(key) else { panic!("{key:?}") };
            self.group.load(key, value.as_deref()).unwrap();
        }
        self.wait(0);
        assert_eq!((&self.group.members, &self.group.epochs), (&before.members, &before.epochs));
    }
}

/// Each process has two members.
fn joining(slot: usize, life: usize) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        member_id: format!("{slot}-{life}"),
        process_id: Some((slot / 2).to_string()),
        rebalance_timeout_ms: 100_000,
        topology: Some(topology()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

/// Checks that no task runs twice and that no process has one twice, and counts the active and the standby tasks.
fn count_tasks(members: &[StreamsGroupHeartbeatRequest]) -> (usize, usize) {
    let (mut running, mut in_process) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        for (list, is_active) in [(&member.active_tasks, true), (&member.standby_tasks, false)] {
            for task in list.iter().flatten().flat_map(|ids| ids.partitions.iter().map(|one| (&ids.subtopology, one))) {
                assert!(
                    in_process.insert((&member.process_id, task)) && (!is_active || running.insert(task)),
                    "{task:?} in {members:?}"
                );
            }
        }
    }
    (running.len(), in_process.len() - running.len())
}

#[test]
fn no_task_ever_has_two_owners_and_all_end_with_one() {
    for seed in 0..40 {
        println!("seed {seed}");
        let (random, mut rig) = (Random::seeded(seed), Rig::new());
        let mut members: Vec<_> = (0..5).map(|slot| joining(slot, 0)).collect();
        for life in 1..200 {
            rig.wait(random.below(300));
            let slot = random.below(5) as usize;
            match random.below(12) {
                0 => rig.change_coordinator(),
                // The write fails, or the response is lost.
                fault @ (1 | 2) => drop(rig.beat(&members[slot], fault == 2)),
                3 => members[slot] = joining(slot, life),
                4 => {
                    let old = std::mem::replace(&mut members[slot], joining(slot, life));
                    drop(rig.beat(&StreamsGroupHeartbeatRequest { member_epoch: -1, topology: None, ..old }, true));
                }
                _ => rig.follow(&mut members[slot]),
            }
            count_tasks(&members);
        }
        for _ in 0..15 {
            members.iter_mut().for_each(|member| rig.follow(member));
            rig.wait(5000);
        }
        assert_eq!((count_tasks(&members), rig.group.listed().state), ((8, 5), "Stable"));
    }
}

#[test]
fn a_member_that_keeps_revoked_tasks_is_removed() {
    let (mut rig, mut stuck, mut other) = (Rig::new(), joining(0, 0), joining(2, 0));
    rig.follow(&mut stuck);
    assert_eq!(count_tasks(std::slice::from_ref(&stuck)), (0, 0), "the first member waits for others");
    rig.wait(3000);
    rig.follow(&mut stuck);
    while rig.beat(&stuck, true).is_ok() {
        assert!(rig.now_ms < 120_000);
        rig.wait(5000);
        rig.follow(&mut other);
    }
    assert!(rig.now_ms > 100_000);
    (0..2).for_each(|_| rig.follow(&mut other));
    assert_eq!(count_tasks(&[other]), (8, 0));
}

#[test]
fn only_an_empty_group_takes_another_topology() {
    let (mut rig, mut changed) = (Rig::new(), joining(1, 0));
    changed.topology.as_mut().unwrap().subtopologies.pop();
    rig.follow(&mut joining(0, 0));
    assert!(matches!(rig.beat(&changed, true), Err(StreamsError::InvalidRequest(_))));
    for ms in [45_000, 3000] {
        rig.wait(ms);
        rig.follow(&mut changed);
    }
    assert_eq!(count_tasks(&[changed]), (3, 0));
}

#[test]
fn assignments_are_balanced_and_move_little() {
    let tasks =
        |subtopology, count| (0..count).map(|partition| Task { subtopology, partition, is_standby: false }).collect();
    let run = |targets: &[Vec<Task>]| {
        let processes = [("a", "east"), ("b", "west"), ("c", "east"), ("d", "west")].into_iter().cycle();
        let members = targets.iter().zip(processes).map(|(target, (process, zone))| Candidate {
            process,
            tags: vec![Some(zone)],
            target,
            offsets: Vec::new(),
        });
        assign(&members.collect::<Vec<_>>(), tasks(0, 13), tasks(1, 10), 1)
    };
    let mut before = run(&[Vec::new()]);
    for count in 2..10 {
        before.push(Vec::new());
        let after = run(&before);
        assert_eq!(run(&after), after, "nothing moves without a reason");
        let mut moved = 0;
        for (index, target) in after.iter().enumerate() {
            let active: Vec<_> = target.iter().filter(|task| !task.is_standby).collect();
            let stateful: Vec<_> = active.iter().filter(|task| task.subtopology == 0).collect();
            assert!(active.len() - 23 / count <= 1 && stateful.len() - 13 / count <= 1, "{after:?}");
            moved += stateful.iter().filter(|task| !before[index].contains(task)).count();
            for copy in stateful.iter().map(|task| Task { is_standby: true, ..***task }) {
                assert_ne!(
                    after.iter().position(|other| other.contains(&copy)).unwrap() % 2,
                    index % 2,
                    "the copy is in the other zone"
                );
            }
        }
        assert_eq!(moved, 13 / count);
        before = after;
    }
    let left = before.pop().unwrap();
    let task = *left.iter().find(|task| !task.is_standby).unwrap();
    let restarted = |process, offsets| Candidate { process, tags: Vec::new(), target: &[], offsets };
    assert_eq!(
        assign(&[restarted("a", vec![(task, 5)]), restarted("b", vec![(task, 9)])], vec![task], Vec::new(), 0),
        [vec![], vec![task]]
    );
}

#[test]
fn internal_topics_follow_from_the_sources() {
    let of = |topics: &[(&str, i32)]| {
        Layout::of(&topology(), |name| topics.iter().find(|topic| topic.0 == name).map(|topic| topic.1))
    };
    let code = |topics: &[(&str, i32)]| of(topics).problem.map(|status| status.code);
    assert_eq!(code(&TOPICS[..1]), Some(Status::MISSING_SOURCE_TOPICS));
    assert!(
        of(&TOPICS[..2])
            .missing
            .iter()
            .map(|topic| (topic.name.as_str(), topic.partitions))
            .eq(TOPICS[2..].iter().copied())
    );
    assert_eq!(code(&[("in", 3), ("table", 6), ("log", 5)]), Some(Status::INCORRECTLY_PARTITIONED_TOPICS));
    assert_eq!(code(&[("in", 3), ("table", i32::MAX)]), Some(Status::INCORRECTLY_PARTITIONED_TOPICS));
    assert_eq!(of(&TOPICS).tasks, [3, 5]);
    let defects: [fn(&mut [Subtopology]); 4] = [
        |parts| parts[0].repartition_sinks.clear(),
        |parts| parts[0].id = "1".into(),
        |parts| parts[1].copartition_groups[0].source_topics.push(-1),
        |parts| parts[1].changelogs = internal("__consumer_offsets"),
    ];
    assert_eq!(layout::check(&topology()), Ok(()));
    for defect in defects {
        let mut broken = topology();
        defect(&mut broken.subtopologies);
        assert!(layout::check(&broken).is_err(), "{broken:?}");
    }
}
