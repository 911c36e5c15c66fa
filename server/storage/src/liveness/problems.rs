//! Says in words what a view shows, for the check, the probe and the log.

use tidemark_wire::broker::{BrokerProblem, kind};

use super::view::{Impairment, Peer, Route, Silence, View};

impl View {
    /// Returns the cause of this broker's impairment and the next step.
    pub fn describe_impairment(&self) -> Option<String> {
        Some(match self.own.impairment? {
            Impairment::CutOff if self.peers.values().any(|peer| peer.misses_us && peer.route != Route::Silent) => {
                format!(
                    "its port for brokers cannot be reached by {}; check the firewall and the advertised address",
                    self.name_peers(|peer| peer.misses_us)
                )
            }
            Impairment::CutOff => format!(
                "it has no majority, because it cannot reach {}; start what has stopped, or repair the network",
                self.name_peers(|peer| !peer.is_connected())
            ),
            Impairment::Disk => {
                "its disk hangs, or is much slower than those of the other brokers; look at the disk (dmesg, SMART)"
                    .to_owned()
            }
            Impairment::Metadata => {
                "it does not apply the changes of the metadata; look at its log and its disk, or restart it".to_owned()
            }
        })
    }

    /// Returns the problems that the broker `own` sees. Those of other brokers read the same wherever they are seen.
    pub fn problems(&self, own: i32) -> Vec<BrokerProblem> {
        let mut problems = Vec::new();
        if let Some(cause) = self.describe_impairment() {
            let effect = if self.own.is_out_of_service { "it sends its clients away" } else { "it lets others lead" };
            problems.push(BrokerProblem::new(kind::IMPAIRED, format!("{effect}: {cause}")));
        }
        // A broker that is cut off must not blame the others.
        if self.own.impairment != Some(Impairment::CutOff) {
            problems.extend(self.peers.iter().filter_map(|(id, peer)| peer.problem(*id, own)));
        }
        problems
    }

    fn name_peers(&self, is_meant: impl Fn(&Peer) -> bool) -> String {
        let ids: Vec<_> = self.peers_that(is_meant).map(|id| id.to_string()).collect();
        format!("{} {}", if ids.len() == 1 { "broker" } else { "the brokers" }, ids.join(", "))
    }
}

impl Peer {
    /// Describes what is wrong between the broker `own` and this one, which has the id `id`.
    pub fn problem(&self, id: i32, own: i32) -> Option<BrokerProblem> {
        if let Route::Via(other) = self.route {
            let message = format!(
                "the link between the brokers {} and {} is cut or loses packets, so broker {other} forwards their \
                 traffic; repair the network between the two",
                id.min(own),
                id.max(own)
            );
            return Some(BrokerProblem::new(kind::LINK, message));
        }
        let cause = match self.silence? {
            // The metadata shows a stopped broker.
            Silence::Stopped => return None,
            Silence::Frozen => "is frozen: it accepts connections, but answers none; look at its disk, and restart it",
            Silence::Rejecting => {
                "runs, but answers no other broker; look at its log for the reason, and check its MTU"
            }
            Silence::Unreachable => "cannot be reached by the other brokers; check its machine and its network",
            Silence::OneWay => "runs, but the other brokers cannot reach its port for brokers; check its firewall",
        };
        Some(BrokerProblem::new(kind::BROKER_DOWN, format!("broker {id} {cause}")))
    }
}
