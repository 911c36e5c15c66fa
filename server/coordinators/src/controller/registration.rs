//! Tracks the brokers of the cluster: registration, heartbeats, fencing and removal (Kafka `ClusterControlManager`).

use std::iter;

use tidemark_wire::broker::{BrokerProblem, kind};
use uuid::Uuid;

use super::{
    balance,
    controller::Controller,
    error::ControllerError,
    features::{self, own_release},
    message::{ControllerReply, Registration, RejectionReason},
    reassignment,
    sessions::{FencingChange, Heartbeat},
    voters::VoterChange,
};
use crate::metadata::{Broker, Endpoint, Image, MetadataRecord, Release, Repair};

impl Controller {
    /// Ensures that the cluster of a single broker has an id, and that the broker is registered with this address.
    ///
    /// # Errors
    /// The log failed.
    pub async fn register_broker(
        &self,
        cluster_id: &str,
        host: &str,
        port: u16,
        rack: Option<&str>,
    ) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let mut records = Vec::new();
        if image.cluster_id().is_empty() {
            records.extend(self.new_cluster(cluster_id.to_owned(), own_release()));
        }
        let broker_id = self.config.node_id;
        let known = image.broker(broker_id).is_some_and(|known| {
            let standalone = known.raft.is_none() && !known.fenced && known.release() == own_release();
            known.host == host && known.port == port && known.rack.as_deref() == rack && standalone
        });
        if !known {
            let (host, rack) = (host.to_owned(), rack.map(str::to_owned));
            let incarnation = own_release().incarnation(self.random.uuid());
            // A single broker needs no directory id, because its metadata is in the same directory as its logs.
            let (raft, directory_id, fenced) = (None, Uuid::nil(), false);
            let record = MetadataRecord::RegisterBroker {
                broker_id,
                incarnation,
                host,
                port,
                listeners: Vec::new(),
                rack,
                raft,
                directory_id,
                fenced,
            };
            records.push(record);
        }
        self.commit(&records).await?;
        self.store_file(broker_id, self.shared_file()).await
    }

    /// Registers a broker process. It stays fenced until its heartbeat shows that its image has caught up. A broker
    /// with a new data directory has lost all its logs, so its replicas are replaced, even if it was unregistered in
    /// between.
    pub(super) async fn register(&self, registration: &Registration) -> Result<ControllerReply, ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let Registration { broker_id, incarnation, directory_id, cluster_id, client, listeners, raft, rack } =
            registration.clone();
        let mut records = Vec::new();
        if image.cluster_id().is_empty() {
            records.extend(self.new_cluster(cluster_id, Release::of(incarnation)));
        } else if image.cluster_id() != cluster_id {
            let expected = image.cluster_id().to_owned();
            return Ok(ControllerReply::Refused(RejectionReason::OtherCluster { expected, found: cluster_id }));
        }
        let (release, level) = (Release::of(incarnation), image.level());
        if !release.supports(level) {
            let why = format!("release {release} does not support level {level} of tidemark.version");
            return Ok(ControllerReply::Refused(RejectionReason::Failed(why)));
        }
        if let Some(known) = image.broker(broker_id) {
            if known.incarnation == incarnation {
                return Ok(ControllerReply::Done);
            }
            let (live, replaced) = {
                let sessions = self.sessions();
                (sessions.is_live(known, self.now_ms()), sessions.was_replaced(broker_id, incarnation))
            };
            let is_stopping =
                known.fenced || self.sessions().leaving().contains(&broker_id) || is_restart(known, &client, &raft);
            if live && (replaced || !is_stopping) {
                tracing::warn!(
                    broker_id,
                    host = client.host,
                    "registration rejected: another running broker has this id"
                );
                return Ok(ControllerReply::Refused(RejectionReason::DuplicateBroker));
            }
        }
        if image.directory_of(broker_id).is_some_and(|known| known != directory_id) {
            // These records share a batch with the registration, because the broker must see both or neither.
            records.extend(reassignment::plan_refill(&image, broker_id, self.wall_ms()));
            records.extend(self.plan_wipe(&image, broker_id, directory_id));
        }
        if image.broker(broker_id).is_none() {
            records.extend(super::growth::plan_new_broker(&image));
        }
        let (host, port, raft, fenced) = (client.host, client.port, Some(raft), true);
        let record = MetadataRecord::RegisterBroker {
            broker_id,
            incarnation,
            host,
            port,
            listeners,
            rack,
            raft,
            directory_id,
            fenced,
        };
        records.push(record);
        self.commit(&records).await?;
        let caught_up_at = self.image.applied();
        self.sessions().begin(broker_id, incarnation, caught_up_at, self.now_ms());
        Ok(ControllerReply::Done)
    }

    /// Handles a heartbeat. A broker may shut down once none of its leaderships can move to another broker.
    pub(super) async fn heartbeat(&self, heartbeat: &Heartbeat) -> Result<ControllerReply, ControllerError> {
        self.lead().await?;
        let image = self.image.load();
        let Heartbeat { broker_id, incarnation, wants_shutdown, .. } = *heartbeat;
        let Some(broker) = image.broker(broker_id).filter(|known| known.incarnation == incarnation) else {
            return Ok(ControllerReply::Refused(RejectionReason::NotRegistered));
        };
        // The session is renewed before any wait, so that a slow change does not make it expire.
        let next = self.sessions().on_heartbeat(heartbeat, broker, self.now_ms());
        let drain = if wants_shutdown { balance::to_drain(&image, broker_id, &self.leaving()) } else { Vec::new() };
        let may_stop = wants_shutdown && drain.is_empty();
        self.order(drain);
        let fenced = match next {
            // A broker that sends heartbeats but receives nothing would be fenced again at once.
            FencingChange::Unfence if !self.liveness().peer(broker_id).is_lost => {
                self.commit_one(MetadataRecord::UnfenceBroker { broker_id, incarnation }).await?;
                tracing::info!(broker_id, "broker has caught up and is unfenced");
                false
            }
            _ if broker.fenced => true,
            _ if may_stop || next == FencingChange::Fence => {
                self.commit_one(MetadataRecord::FenceBroker { broker_id, incarnation }).await?;
                true
            }
            _ => false,
        };
        Ok(ControllerReply::Heartbeat { fenced, may_stop })
    }

    /// Commits a record that needs no validation against the image.
    async fn commit_one(&self, record: MetadataRecord) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        self.commit(&[record]).await
    }

    /// Returns the unfenced brokers that the view has lost, and those whose sessions have expired. A broker that
    /// answers its pings is excused while a disk or the load explains its missing heartbeats.
    fn gone(&self) -> Vec<(i32, Uuid)> {
        let image = self.image.load();
        let view = self.liveness().view();
        let expired = self.sessions().silent(&image, self.now_ms());
        // An operator who has chosen a timeout gets no earlier fence, unless the broker itself has given up.
        let waits = self.config.broker_defaults.fixed.contains_key("broker.session.timeout.ms");
        let is_gone = |broker: &&Broker| {
            let peer = view.peer(broker.id);
            if expired.contains(&(broker.id, broker.incarnation)) {
                let runs = broker.id == self.config.node_id || peer.is_connected() && peer.standing.is_some();
                return !(runs && (peer.is_impaired() || !view.slack.is_zero()));
            }
            peer.is_lost && (!waits || peer.is_out_of_service())
        };
        image.brokers().filter(|broker| !broker.fenced).filter(is_gone).map(|one| (one.id, one.incarnation)).collect()
    }

    /// Fences the brokers that are gone.
    pub(super) async fn fence_expired(&self) -> Result<(), ControllerError> {
        if self.gone().is_empty() {
            return Ok(());
        }
        let _guard = self.lock_changes().await?;
        // A broker may have sent a request while this call waited for the lock.
        let silent = self.gone();
        let records: Vec<_> = silent
            .iter()
            .map(|(broker_id, incarnation)| MetadataRecord::FenceBroker {
                broker_id: *broker_id,
                incarnation: *incarnation,
            })
            .collect();
        self.commit(&records).await?;
        for (broker_id, _) in silent {
            tracing::warn!(broker_id, "the broker does not answer; it is fenced");
        }
        Ok(())
    }

    /// Removes a broker's registration (UnregisterBroker). Its replicas stay assigned until they are moved, and stay
    /// valid if it returns with them. As in Kafka, the broker may only be switched off.
    ///
    /// # Errors
    /// BROKER_ID_NOT_REGISTERED.
    pub async fn unregister_broker(&self, broker_id: i32) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let known = self.image.load().broker(broker_id).cloned();
        if known.is_none() {
            return Err(ControllerError::BrokerNotRegistered(broker_id));
        }
        let live = known.is_some_and(|known| !known.fenced && self.sessions().is_live(&known, self.now_ms()));
        let mut records = self.with_defaults(MetadataRecord::UnregisterBroker { broker_id });
        // A later broker with this id is not drained.
        if !live && self.image.load().is_cordoned(broker_id) {
            records.push(MetadataRecord::BrokerConfig {
                broker_id,
                key: tidemark_wire::broker::CORDONED.to_owned(),
                value: None,
            });
        }
        self.commit(&records).await?;
        self.sessions().end(broker_id);
        // A running broker registers again, so it must keep receiving the metadata.
        if !live && let Err(error) = self.log.change_voters(VoterChange::Forget { broker_id }).await {
            tracing::warn!(broker_id, %error, "metadata is still sent to a broker that was unregistered");
        }
        Ok(())
    }

    /// Reports a broker that has formed a cluster of its own at the address of another cluster's member.
    #[doc(hidden)]
    pub fn membership_problem(&self) -> Option<BrokerProblem> {
        let caller = self.peers.foreign_caller().filter(|_| self.image().brokers().count() == 1)?;
        Some(BrokerProblem::new(kind::OTHER_CLUSTER, caller))
    }

    /// Returns the first records of a cluster whose first broker runs this release.
    fn new_cluster(&self, cluster_id: String, first: Release) -> impl Iterator<Item = MetadataRecord> {
        let level_max = self.peers.level_max().min(first.level_max);
        let mut image = Image::default();
        features::newest(level_max).for_each(|record| image.apply(&record));
        let repair = MetadataRecord::Repair(Repair { is_on: true, ..Repair::default() });
        let choices = [repair, MetadataRecord::Defaults(crate::metadata::DefaultsRecord::NewCluster(true))];
        let choices = choices.into_iter().filter(move |record| image.allows_record(record));
        iter::once(MetadataRecord::Cluster { cluster_id }).chain(features::newest(level_max)).chain(choices)
    }
}

/// Returns whether a registration comes from a restart of the known broker. Two processes cannot share a port, so the
/// old one has ended, and unlike Kafka the controller does not wait for its session to expire. A registration without a
/// Raft port came from a single broker, which was the only writer of this log.
fn is_restart(known: &Broker, client: &Endpoint, raft: &Endpoint) -> bool {
    known.raft.is_none() || known.raft.as_ref() == Some(raft) && known.host == client.host && known.port == client.port
}
