//! A seeded plan of faults, and the loop that runs it. The plan holds only random numbers for choosing brokers, and an
//! implementation of `Faults` carries it out.

use std::{
    fmt,
    time::{Duration, Instant},
};

use super::{Random, recorder::Recorder};
use crate::checker::State;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// kill -9 of a partition's leader.
    LeaderKill,
    /// `kill -9` of a partition's follower.
    FollowerKill,
    /// kill -9 of the controller.
    ControllerKill,
    /// Kills all brokers and restarts them in a random order.
    AllKill,
    /// SIGSTOP, then SIGCONT.
    Stop,
    /// Isolates one broker from the others.
    Cut,
    /// Blocks one direction between two brokers.
    CutOneWay,
    /// Kills a broker and deletes its data.
    Wipe,
    /// Syncs take long.
    SlowDisk,
    /// No space is left.
    FullDisk,
    /// The wall clock of one broker jumps.
    ClockJump,
    /// Kills one broker and discards its unsynced data.
    PowerCut,
    /// A power cut on all brokers.
    PowerCutAll,
    /// Kills one broker and later the others, and then restarts the stale one first.
    BadOrder,
    /// Partitions go to other brokers.
    Move,
    /// A topic is given one replica, and three again.
    Factor,
    /// A broker is added, or taken out again.
    Newcomer,
    /// All partitions are moved off a broker.
    Drain,
}

impl Fault {
    /// All variants.
    pub const ALL: [Self; 18] = [
        Self::LeaderKill,
        Self::FollowerKill,
        Self::ControllerKill,
        Self::AllKill,
        Self::Stop,
        Self::Cut,
        Self::CutOneWay,
        Self::Wipe,
        Self::SlowDisk,
        Self::FullDisk,
        Self::ClockJump,
        Self::PowerCut,
        Self::PowerCutAll,
        Self::BadOrder,
        Self::Move,
        Self::Factor,
        Self::Newcomer,
        Self::Drain,
    ];

    /// The name in a history.
    pub fn name(self) -> &'static str {
        match self {
            Self::LeaderKill => "leader kill",
            Self::FollowerKill => "follower kill",
            Self::ControllerKill => "controller kill",
            Self::AllKill => "kill of all",
            Self::Stop => "stop",
            Self::Cut => "cut",
            Self::CutOneWay => "one-way cut",
            Self::Wipe => "wipe",
            Self::SlowDisk => "slow disk",
            Self::FullDisk => "full disk",
            Self::ClockJump => "clock jump",
            Self::PowerCut => "power cut of one",
            Self::PowerCutAll => "power cut of all",
            Self::BadOrder => "restart in bad order",
            Self::Move => "partition move",
            Self::Factor => "replication factor 3, 1, 3",
            Self::Newcomer => "fourth broker",
            Self::Drain => "drain",
        }
    }

    /// Returns the shortest and the longest duration of the fault in milliseconds.
    fn lasts_ms(self) -> (u64, u64) {
        match self {
            Self::LeaderKill
            | Self::FollowerKill
            | Self::ControllerKill
            | Self::AllKill
            | Self::PowerCut
            | Self::PowerCutAll => (0, 3_000),
            Self::Stop => (1_000, 20_000),
            Self::Wipe => (0, 1_000),
            Self::Cut | Self::CutOneWay | Self::SlowDisk | Self::FullDisk => (1_000, 15_000),
            Self::ClockJump | Self::BadOrder | Self::Move | Self::Factor | Self::Newcomer | Self::Drain => {
                (1_000, 5_000)
            }
        }
    }
}

/// One fault of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// The time since the start of the schedule.
    pub at_ms: u64,
    /// The kind of fault.
    pub fault: Fault,
    /// The duration of the fault.
    pub lasts_ms: u64,
    /// A random number that selects the target.
    pub pick: u64,
}

impl Step {
    /// One of some candidates; None if there are none.
    pub fn pick<T: Copy>(&self, candidates: &[T]) -> Option<T> {
        candidates.get((self.pick % candidates.len().max(1) as u64) as usize).copied()
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, lasts) = (self.at_ms as f64 / 1e3, self.lasts_ms as f64 / 1e3);
        write!(f, "{at:8.3} s  {} for {lasts:.3} s, pick {:#x}", self.fault.name(), self.pick)
    }
}

/// How often faults come and how long they may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// The duration of the whole plan. The last fault ends within it.
    pub total_ms: u64,
    /// Quiet time before each fault: shortest and longest.
    pub calm_ms: (u64, u64),
    /// The maximum duration of a fault.
    pub lasts_ms_max: u64,
}

/// A plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The seed of the plan.
    pub seed: u64,
    /// The timing parameters.
    pub pace: Pace,
    /// The faults in order. They never overlap.
    pub steps: Vec<Step>,
}

impl Schedule {
    /// Generates a random schedule in which each fault occurs according to its weight.
    pub fn draw(seed: u64, pace: Pace, mix: &[(Fault, u64)]) -> Self {
        let random = Random::seeded(seed);
        let weights: u64 = mix.iter().map(|(_, weight)| weight).sum();
        let (mut steps, mut now_ms) = (Vec::new(), 0);
        loop {
            let at_ms = now_ms + random.between(pace.calm_ms.0, pace.calm_ms.1);
            // An empty mix yields no fault.
            let mut ticket = random.below(weights);
            let drawn = mix.iter().find(|(_, weight)| {
                let found = ticket < *weight;
                ticket = ticket.saturating_sub(*weight);
                found
            });
            let Some((fault, _)) = drawn else { break };
            let (shortest, longest) = fault.lasts_ms();
            let longest = longest.min(pace.lasts_ms_max);
            let lasts_ms = random.between(shortest.min(longest), longest);
            let pick = random.u64();
            // Time must pass, whatever the pace says.
            now_ms = at_ms + lasts_ms.max(1);
            if now_ms > pace.total_ms {
                break;
            }
            steps.push(Step { at_ms, fault: *fault, lasts_ms, pick });
        }
        Self { seed, pace, steps }
    }
}

/// Prints everything needed to repeat a run.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Pace { total_ms, calm_ms, lasts_ms_max } = self.pace;
        writeln!(
            f,
            "seed {}: {} faults in {total_ms} ms, {} to {} ms apart, up to {lasts_ms_max} ms long",
            self.seed,
            self.steps.len(),
            calm_ms.0,
            calm_ms.1
        )?;
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

/// Injects faults into a cluster.
pub trait Faults {
    /// Describes the action for a step, or returns `None` if it is not possible.
    fn describe(&mut self, step: &Step) -> Option<String>;

    /// Starts the fault.
    fn begin(&mut self, step: &Step);

    /// Heals the fault.
    fn end(&mut self, step: &Step);
}

/// Runs a plan, records each fault, and returns their number. A fault that heals slowly postpones all later ones, so
/// that each keeps its quiet time.
pub fn run(schedule: &Schedule, faults: &mut impl Faults, recorder: &Recorder) -> usize {
    let mut began = Instant::now();
    let wait_until = |began: Instant, at_ms: u64| {
        let at = Duration::from_millis(at_ms);
        std::thread::sleep(at.saturating_sub(began.elapsed()));
    };
    let mut done = 0;
    for step in &schedule.steps {
        wait_until(began, step.at_ms);
        let Some(detail) = faults.describe(step) else { continue };
        // Record the fault first, so that everything during its injection is attributed to it.
        recorder.fault(step.fault.name(), State::Begin, &detail);
        let begun = Instant::now();
        faults.begin(step);
        done += 1;
        wait_until(begun, step.lasts_ms);
        faults.end(step);
        recorder.fault(step.fault.name(), State::End, &detail);
        let planned = Duration::from_millis(step.at_ms + step.lasts_ms);
        began += began.elapsed().saturating_sub(planned);
    }
    wait_until(began, schedule.pace.total_ms);
    done
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const PACE: Pace = Pace { total_ms: 600_000, calm_ms: (1_000, 3_000), lasts_ms_max: 20_000 };

    fn everything() -> Vec<(Fault, u64)> {
        Fault::ALL.into_iter().map(|fault| (fault, 1)).collect()
    }

    #[test]
    fn the_seed_determines_the_schedule() {
        let plan = Schedule::draw(7, PACE, &everything());
        assert_eq!(plan, Schedule::draw(7, PACE, &everything()));
        assert_eq!(plan.to_string(), Schedule::draw(7, PACE, &everything()).to_string());
        assert_ne!(plan.steps, Schedule::draw(8, PACE, &everything()).steps);
        assert!(plan.to_string().starts_with("seed 7: "), "{plan}");
        assert_eq!(plan.to_string().lines().count(), plan.steps.len() + 1);
    }

    #[test]
    fn faults_keep_to_the_pace_and_do_not_overlap() {
        for seed in 0..50 {
            let plan = Schedule::draw(seed, PACE, &everything());
            assert!(plan.steps.len() > 20, "{plan}");
            let mut end_ms = 0;
            for step in &plan.steps {
                assert!((1_000..=3_001).contains(&(step.at_ms - end_ms)), "{plan}");
                let (shortest, longest) = step.fault.lasts_ms();
                assert!((shortest..=longest).contains(&step.lasts_ms), "{plan}");
                end_ms = step.at_ms + step.lasts_ms;
            }
            assert!(end_ms <= PACE.total_ms);
        }
    }

    #[test]
    fn every_fault_of_the_mix_comes_and_no_other() {
        let mix = [(Fault::LeaderKill, 3), (Fault::Stop, 1), (Fault::Wipe, 0)];
        let steps: Vec<_> = (0..20).flat_map(|seed| Schedule::draw(seed, PACE, &mix).steps).collect();
        let of = |fault: Fault| steps.iter().filter(|step| step.fault == fault).count();
        assert_eq!(of(Fault::LeaderKill) + of(Fault::Stop), steps.len());
        assert!(of(Fault::LeaderKill) > of(Fault::Stop) && of(Fault::Stop) > 0);
        let all: HashSet<_> =
            (0..20).flat_map(|seed| Schedule::draw(seed, PACE, &everything()).steps).map(|step| step.fault).collect();
        assert_eq!(all.len(), Fault::ALL.len());
        assert!(Schedule::draw(1, PACE, &[]).steps.is_empty());
    }

    #[test]
    fn a_pick_is_one_of_the_candidates() {
        let step = Step { at_ms: 0, fault: Fault::Stop, lasts_ms: 0, pick: u64::MAX };
        assert!([1, 2, 3].contains(&step.pick(&[1, 2, 3]).unwrap()));
        assert_eq!(step.pick::<u8>(&[]), None);
    }
}
