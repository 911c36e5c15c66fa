//! What a gateway keeps for one caller.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tidemark_client::{Client, IdempotentWriter, Producer, ProducerConfig, Traffic};
use tidemark_system::States;

/// A request waits out a shorter throttle instead of failing.
const THROTTLE_WAIT_MAX: Duration = Duration::from_millis(100);

/// The clients of one principal. Data that was read from the cluster may be cached here, and nowhere else, because that
/// would bypass ACLs.
pub struct Session {
    /// Connected as the principal.
    pub client: Client,
    /// Writes records through that client.
    pub producer: Producer,
    /// Writes the records that have an idempotency key or a sequence number.
    pub idempotent: IdempotentWriter,
    /// The principal, such as `User:alice`.
    pub principal: Arc<str>,
    /// The address of the client that opened the session. Where ACLs apply, each address has its own session.
    pub address: IpAddr,
    /// What the parts of the gateway keep for this principal.
    pub states: States,
}

impl Session {
    pub(crate) fn new(client: Client, producing: ProducerConfig, principal: Arc<str>, address: IpAddr) -> Self {
        Self {
            idempotent: IdempotentWriter::new(client.clone(), producing.delivery_timeout),
            producer: Producer::new(client.clone(), producing).isolate_invalid_records(),
            client,
            principal,
            address,
            states: States::default(),
        }
    }

    /// Returns how long the caller must wait for a quota, if that is too long to hold its request.
    pub fn throttled_for(&self, traffic: Traffic) -> Option<Duration> {
        self.client.throttled_for(traffic).filter(|wait| *wait > THROTTLE_WAIT_MAX)
    }

    /// Returns the milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.client.environment().now_ms()
    }
}
