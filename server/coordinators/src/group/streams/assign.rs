//! The assignor `sticky`. It balances the tasks over the members, and leaves a task with its state where the balance allows.
//!
//! The members' numbers of active tasks differ by one at most, and so do those of active tasks with state. No process gets
//! a task twice.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use tidemark_wire::streams::stored::Task;

/// The name that the settings and StreamsGroupDescribe use.
pub(super) const NAME: &str = "sticky";

/// What the assignor knows about a member.
pub(super) struct Candidate<'a> {
    pub process: &'a str,
    /// Its value for each tag over which copies are spread.
    pub tags: Vec<Option<&'a str>>,
    /// Its previous target.
    pub target: &'a [Task],
    /// How much state of each active task it has reported.
    pub offsets: Vec<(Task, i64)>,
}

/// Why a member should get a task. The best reason comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    WasActive,
    WasStandby,
    HasState(Reverse<i64>),
}

struct Assignment<'a> {
    members: &'a [Candidate<'a>],
    by_process: BTreeMap<&'a str, Vec<usize>>,
    reasons: BTreeMap<Task, BTreeSet<(Reason, usize)>>,
    /// The members that have each active task or a copy of it.
    holders: BTreeMap<Task, Vec<usize>>,
    targets: Vec<Vec<Task>>,
}

/// Returns the sorted target of each member.
pub(super) fn assign(
    members: &[Candidate<'_>],
    stateful: Vec<Task>,
    stateless: Vec<Task>,
    standbys: usize,
) -> Vec<Vec<Task>> {
    let mut all = Assignment {
        members,
        by_process: BTreeMap::new(),
        reasons: BTreeMap::new(),
        holders: BTreeMap::new(),
        targets: vec![Vec::new(); members.len()],
    };
    for (index, member) in members.iter().enumerate() {
        all.by_process.entry(member.process).or_default().push(index);
        let had = member
            .target
            .iter()
            .map(|task| (*task, if task.is_standby { Reason::WasStandby } else { Reason::WasActive }));
        let stored = member.offsets.iter().map(|(task, offset)| (*task, Reason::HasState(Reverse(*offset))));
        for (task, reason) in had.chain(stored) {
            all.reasons.entry(Task { is_standby: false, ..task }).or_default().insert((reason, index));
        }
    }
    if !members.is_empty() {
        all.place_active(stateful.clone());
        all.place_active(stateless);
        all.place_standbys(stateful, standbys.min(all.by_process.len() - 1));
    }
    all.targets.iter_mut().for_each(|target| target.sort_unstable());
    all.targets
}

impl Assignment<'_> {
    fn give(&mut self, task: Task, member: usize) {
        let holders = self.holders.entry(task).or_default();
        self.targets[member].push(Task { is_standby: !holders.is_empty(), ..task });
        holders.push(member);
    }

    fn place_active(&mut self, mut tasks: Vec<Task>) {
        let total = self.holders.len() + tasks.len();
        let share = total / self.members.len();
        // So many more members may have one task above their share.
        let mut extras = total % self.members.len() - self.targets.iter().filter(|target| target.len() > share).count();
        // A member that must give up tasks keeps some of each subtopology.
        tasks.sort_unstable_by_key(|task| (task.partition, task.subtopology));
        for may_move in [false, true] {
            tasks.retain(|task| {
                let reasons = self.reasons.get(task).into_iter().flatten();
                let reasons = reasons.filter(|(reason, _)| may_move || *reason == Reason::WasActive);
                let mut with_state = reasons.flat_map(|(_, member)| {
                    let same_process = self.by_process.get(self.members[*member].process).filter(|_| may_move);
                    std::iter::once(member).chain(same_process.into_iter().flatten())
                });
                let Some(&member) = with_state.find(|member| self.targets[**member].len() < share + extras.min(1))
                else {
                    return true;
                };
                extras -= usize::from(self.targets[member].len() == share);
                self.give(*task, member);
                false
            });
        }
        // Among equally loaded members, each process has its turn before any has a second.
        let ranked = self.by_process.values().flat_map(|members| members.iter().copied().enumerate());
        let mut by_load: BTreeSet<_> =
            ranked.map(|(rank, member)| (self.targets[member].len(), rank, member)).collect();
        tasks.sort_unstable();
        for task in tasks {
            let Some((load, rank, member)) = by_load.pop_first() else { return };
            self.give(task, member);
            by_load.insert((load + 1, rank, member));
        }
    }

    fn place_standbys(&mut self, tasks: Vec<Task>, copies: usize) {
        let share = (self.holders.len() + copies * tasks.len()).div_ceil(self.members.len());
        let mut open: Vec<Task> = tasks.into_iter().flat_map(|task| std::iter::repeat_n(task, copies)).collect();
        for may_move in [false, true] {
            open.retain(|task| {
                let best = self.best_standby(*task, share).filter(|(_, moves)| may_move || !moves);
                best.map(|(member, _)| self.give(*task, member)).is_none()
            });
        }
    }

    /// Returns the member for another copy of a task, and whether it lacks the state or already has its share.
    fn best_standby(&self, task: Task, share: usize) -> Option<(usize, bool)> {
        let holders: Vec<_> = self.holders.get(&task)?.iter().map(|holder| &self.members[*holder]).collect();
        let with_state: BTreeSet<usize> =
            self.reasons.get(&task).into_iter().flatten().map(|(_, member)| *member).collect();
        let others = self.members.iter().enumerate();
        let others = others.filter(|(_, member)| holders.iter().all(|holder| holder.process != member.process));
        let ranked = others.map(|(index, member)| {
            let pairs = holders.iter().flat_map(|holder| holder.tags.iter().zip(&member.tags));
            let same_tags = pairs.filter(|(theirs, own)| own.is_none() || theirs == own).count();
            let load = self.targets[index].len();
            (same_tags, load >= share || !with_state.contains(&index), load, index)
        });
        ranked.min().map(|(_, moves, _, index)| (index, moves))
    }
}
