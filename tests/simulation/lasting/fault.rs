//! The faults that stay in place, and what each must be reported as.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use tidemark_server::os::disk::sim::Delays;

use crate::{
    network::{DEAF_BROKER, host_of},
    world::World,
};

/// This is longer than any client may wait.
pub const LASTS: Duration = Duration::from_secs(33);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The link between the victim and one other broker is cut.
    Link,
    /// That link loses what the victim sends.
    HalfLink,
    /// The victim reaches its clients, but no broker.
    CutOff,
    /// The same ends as soon as it has been reported, so the victim's own retries outlast it.
    ShortCutOff,
    /// Nothing enters or leaves its machine, which is how a frozen broker looks to all others.
    Silent,
    /// Its port for brokers drops the input.
    Deaf,
    HangingDisk,
    SlowDisk,
    /// All disks are slow, which is no broker's fault.
    SlowDisks,
    /// The victim has no power.
    Gone,
}

impl Fault {
    pub const ALL: [Self; 10] = [
        Self::Link,
        Self::CutOff,
        Self::Silent,
        Self::HangingDisk,
        Self::Gone,
        Self::Deaf,
        Self::SlowDisks,
        Self::SlowDisk,
        Self::ShortCutOff,
        Self::HalfLink,
    ];

    pub fn cause(self, world: &mut World, victim: i32, other: i32) {
        tracing::info!(fault = ?self, victim, other, "FAULT: it begins");
        let hold = |id| world.sim.hold(host_of(victim), host_of(id));
        let slow_down = |id, sync| {
            let host = world.host(id);
            host.disk.set_delays(Delays { sync, ..host.delays });
        };
        match self {
            Self::Link => hold(other),
            Self::HalfLink => world.sim.partition_oneway(host_of(victim), host_of(other)),
            Self::CutOff | Self::ShortCutOff => world.plan.core().into_iter().filter(|id| *id != victim).for_each(hold),
            Self::Silent => world.others(victim).for_each(hold),
            Self::Deaf => DEAF_BROKER.store(victim, SeqCst),
            Self::HangingDisk => slow_down(victim, LASTS),
            Self::SlowDisk => slow_down(victim, Duration::from_secs(3)),
            Self::SlowDisks => {
                let ms = world.random.between(300, 3000);
                world
                    .plan
                    .core()
                    .into_iter()
                    .for_each(|id| slow_down(id, Duration::from_millis(world.random.between(ms, ms * 3 / 2))));
            }
            Self::Gone => world.cut_power(victim),
        }
    }

    pub fn heal(world: &mut World) {
        tracing::info!("FAULT: it ends");
        DEAF_BROKER.store(0, SeqCst);
        world.heal_network();
        for id in world.plan.core() {
            world.start(id);
            let host = world.host(id);
            host.disk.set_delays(host.delays);
        }
    }

    /// Returns a part of the line with which the check names the cause.
    pub fn report(self, victim: i32, other: i32) -> Option<String> {
        Some(match self {
            Self::Link | Self::HalfLink => {
                format!("the link between the brokers {} and {} is cut", victim.min(other), victim.max(other))
            }
            Self::CutOff | Self::ShortCutOff | Self::Silent => {
                format!("broker {victim} cannot be reached by the other brokers")
            }
            Self::Deaf => format!("broker {victim} runs, but the other brokers cannot reach its port"),
            Self::HangingDisk | Self::SlowDisk => format!("broker {victim}: the disk of"),
            Self::Gone => format!("127.0.0.{victim}:9092 is down"),
            Self::SlowDisks => return None,
        })
    }

    /// Returns the least time for which the fault stays.
    pub fn lasts(self) -> Duration {
        if self == Self::ShortCutOff { Duration::ZERO } else { LASTS }
    }

    /// Whether the victim reaches its clients, but no broker.
    pub fn cuts_off(self) -> bool {
        matches!(self, Self::CutOff | Self::ShortCutOff)
    }

    /// Whether the victim can go on as before.
    pub fn is_harmless(self) -> bool {
        matches!(self, Self::Link | Self::HalfLink | Self::SlowDisks)
    }

    /// Whether clients can still talk to the victim.
    pub fn spares_clients(self) -> bool {
        !matches!(self, Self::Silent | Self::Gone)
    }
}
