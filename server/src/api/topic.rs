//! Descriptions of brokers and partitions that several responses share.

use kafka_protocol::{error::ResponseError, messages::BrokerId, protocol::StrBytes};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    context::{BrokerServices, RequestContext},
    error_code::NONE,
};
use crate::metadata::{self, Image, PartitionInfo};

/// A broker with the address that this client can use.
pub(super) struct Endpoint {
    pub(super) id: BrokerId,
    pub(super) host: StrBytes,
    pub(super) port: i32,
    pub(super) rack: Option<StrBytes>,
}

/// A partition's leader and its epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leader {
    pub(super) id: BrokerId,
    pub(super) epoch: i32,
}

/// Brokers that clients may be sent to.
pub(super) fn brokers(context: &RequestContext, image: &Image) -> impl Iterator<Item = Endpoint> {
    image.brokers().filter(|broker| !broker.fenced).filter_map(|broker| endpoint(context, broker))
}

/// Returns a broker's address on the listener that received the request, or `None` if it has no such listener.
pub(super) fn endpoint(context: &RequestContext, broker: &metadata::Broker) -> Option<Endpoint> {
    let forwarded = &context.connection.forwarded_ports;
    let (host, port) = if !forwarded.is_empty() {
        forwarded.iter().find(|(id, ..)| *id == broker.id).map(|(_, host, port)| (host.as_str(), *port))?
    } else if broker.id == context.broker.node_id {
        (&*context.connection.advertised_host, context.connection.advertised_port)
    } else {
        broker.address_on(context.connection.listener.as_deref())?
    };
    let rack = broker.rack.as_deref().map(text);
    Some(Endpoint { id: BrokerId(broker.id), host: text(host), port: port.into(), rack })
}

/// The controller id for responses. As in Kafka, any live broker will do because all forward, so this is the local one.
/// An impaired broker names none, which also tells Tidemark's client that its metadata may be old. One that forwards no
/// changes at the moment names the real controller.
pub(super) fn controller_id(context: &RequestContext, image: &Image) -> BrokerId {
    if context.is_impaired() {
        return BrokerId(metadata::NO_BROKER);
    }
    let real = context.broker.controller.active_controller().filter(|_| context.may_be_given_up_since(Instant::now()));
    let listed = real.filter(|real| brokers(context, image).any(|broker| broker.id == *real));
    BrokerId(listed.unwrap_or(context.broker.node_id))
}

/// A partition's leader and replicas, as responses report them.
pub(super) struct PartitionDescription {
    /// `None` if the leader is unknown or unavailable.
    pub(super) leader: Option<BrokerId>,
    pub(super) leader_epoch: i32,
    pub(super) replicas: Vec<BrokerId>,
    pub(super) isr: Vec<BrokerId>,
    /// The replicas on fenced or unregistered brokers, and lost replicas whose replacement is not complete.
    pub(super) offline: Vec<BrokerId>,
    /// The error that explains an absent leader.
    no_leader: ResponseError,
}

impl PartitionDescription {
    /// Hides a leader that lacks the client's listener. Metadata before version 6 has no error code for this case.
    pub(super) fn on_listener(mut self, context: &RequestContext, image: &Image, has_error_code: bool) -> Self {
        let other = self.leader.filter(|id| id.0 != context.broker.node_id).and_then(|id| image.broker(id.0));
        if other.is_some_and(|leader| leader.address_on(context.connection.listener.as_deref()).is_none()) {
            self.leader = None;
            if has_error_code {
                self.no_leader = ResponseError::ListenerNotFound;
            }
        }
        self
    }

    pub(super) fn error_code(&self) -> i16 {
        self.leader.map_or(self.no_leader.code(), |_| NONE)
    }
}

/// Describes a partition from the leader's last report. The local replica takes precedence if it is the only one, or if
/// it knows a newer leader.
pub(super) fn describe(
    broker: &BrokerServices,
    image: &Image,
    (topic_id, index): (Uuid, i32),
    info: &PartitionInfo,
) -> PartitionDescription {
    let id = BrokerId;
    let available = |id: &i32| image.is_available(*id);
    let mut leader = image.leader_of(info);
    // A Raft group's first leader is almost always elected in epoch 1, but a sole replica can lead in epoch 0. The guess must
    // never be too high, because Java clients ignore all metadata with a lower epoch than they have seen.
    let is_first_election = info.leader_epoch < 0 && leader.is_some() && info.replicas.len() > 1;
    let mut leader_epoch = if is_first_election { 1 } else { info.leader_epoch.max(0) };
    let replica = broker.partitions.get(topic_id, index);
    if info.replicas.len() == 1 && leader == Some(broker.node_id) {
        leader = leader.filter(|_| replica.is_some());
        leader_epoch = replica.map_or(leader_epoch, |replica| replica.leader_epoch());
    } else if let Some((elected, epoch)) = replica.as_ref().and_then(|replica| replica.known_leader())
        && epoch > info.leader_epoch
    {
        // The new leader's report has not reached the metadata yet.
        (leader, leader_epoch) = (Some(elected).filter(available), epoch);
    } else if leader == Some(broker.node_id) && replica.is_some_and(|replica| replica.has_stepped_down(leader_epoch)) {
        leader = None;
    }
    let replicas = info.broker_ids();
    PartitionDescription {
        no_leader: ResponseError::LeaderNotAvailable,
        leader: leader.map(id),
        leader_epoch,
        isr: info.isr.iter().copied().filter(available).map(id).collect(),
        offline: replicas.iter().copied().filter(|id| !available(id) || info.is_refilled_on(*id)).map(id).collect(),
        replicas: replicas.into_iter().map(id).collect(),
    }
}

/// Copies a string into the type that responses use.
pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
