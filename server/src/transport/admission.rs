//! Validates handshakes and tracks the inbound connections, one per broker and lane.
//!
//! If two processes claim one id, the connected one stays as long as it responds to a ping. A restarted broker thus
//! replaces the connections that a crash or a network failure left behind.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Context,
};

use futures_util::{
    future::{join_all, select_all},
    task::AtomicWaker,
};
use tidemark_system::Mutex;
use tokio::{sync::watch, time::timeout};
use uuid::Uuid;

use super::{
    error::AdmissionError,
    hello::Hello,
    identity::{Caller, Lane},
    shared::Shared,
};

/// The open connections of other brokers.
#[derive(Debug, Default)]
pub(super) struct Admissions(Mutex<HashMap<(i32, Lane), Arc<Slot>>>);

/// The handle through which other tasks ping or stop a connection.
#[derive(Debug)]
struct Slot {
    process: Uuid,
    /// The newest protocol version that the peer speaks.
    version: u8,
    stop: AtomicBool,
    ping: AtomicBool,
    /// Wakes the connection's task.
    waker: AtomicWaker,
    /// Counts the pongs. The channel closes when the connection ends.
    pongs: watch::Receiver<u64>,
}

/// Holds the slot of an admitted connection until it is dropped.
#[derive(Debug)]
pub(super) struct Admission {
    admissions: Arc<Admissions>,
    pub(super) caller: Caller,
    pub(super) lane: Lane,
    slot: Arc<Slot>,
    pongs: watch::Sender<u64>,
}

/// The existing connections that conflict with a new one.
enum Blocker {
    /// Another process with the same id, on one lane or several.
    Duplicates(Vec<Arc<Slot>>),
    /// The same process, which has made a new connection.
    Former(Arc<Slot>),
}

impl Admissions {
    /// Validates a handshake and assigns a slot. If another process has the caller's id, this takes up to
    /// [`probe_max`](super::TransportConfig::probe_max).
    pub(super) async fn admit(
        self: &Arc<Self>,
        shared: &Shared,
        hello: &Hello,
        version: u8,
    ) -> Result<Admission, AdmissionError> {
        let us = shared.us();
        // A broker without a cluster id may connect to discover its cluster.
        if hello.cluster_id != us.cluster_id && !hello.cluster_id.is_empty() {
            if hello.to == us.broker_id {
                *shared.foreign_call.lock() = Some((tokio::time::Instant::now(), hello.from, hello.cluster_id.clone()));
            }
            let theirs = us.cluster_id;
            return Err(if theirs.is_empty() { AdmissionError::NoCluster } else { AdmissionError::Cluster { theirs } });
        }
        if hello.from == us.broker_id && hello.process != shared.process {
            return Err(AdmissionError::DuplicateId);
        }
        if hello.to != us.broker_id || hello.from == us.broker_id {
            return Err(AdmissionError::Target { actual: us.broker_id });
        }
        loop {
            match self.occupy(hello, version, shared.config.connections_max)? {
                Ok(admitted) => return Ok(admitted),
                Err(Blocker::Former(slot)) => slot.leave().await,
                Err(Blocker::Duplicates(slots)) => {
                    let any = select_all(slots.iter().map(|slot| Box::pin(slot.is_alive())));
                    match timeout(shared.config.probe_max, any).await {
                        Ok((true, ..)) => return Err(AdmissionError::DuplicateId),
                        Ok((false, ..)) => {}
                        Err(_) => _ = join_all(slots.iter().map(|slot| slot.leave())).await,
                    }
                }
            }
        }
    }

    fn occupy(
        self: &Arc<Self>,
        hello: &Hello,
        version: u8,
        max: usize,
    ) -> Result<Result<Admission, Blocker>, AdmissionError> {
        let mut slots = self.0.lock();
        let of_broker = Lane::ALL.into_iter().filter_map(|lane| slots.get(&(hello.from, lane)));
        let duplicates: Vec<_> = of_broker.filter(|slot| slot.process != hello.process).cloned().collect();
        if !duplicates.is_empty() {
            return Ok(Err(Blocker::Duplicates(duplicates)));
        }
        if let Some(former) = slots.get(&(hello.from, hello.lane)) {
            return Ok(Err(Blocker::Former(former.clone())));
        }
        if slots.len() >= max {
            return Err(AdmissionError::Full);
        }
        let pongs = watch::Sender::new(0);
        let slot = Arc::new(Slot {
            process: hello.process,
            version,
            stop: AtomicBool::new(false),
            ping: AtomicBool::new(false),
            waker: AtomicWaker::new(),
            pongs: pongs.subscribe(),
        });
        slots.insert((hello.from, hello.lane), slot.clone());
        let is_unjoined = hello.cluster_id.is_empty();
        let caller = Caller { broker_id: hello.from, incarnation: hello.incarnation, is_unjoined };
        Ok(Ok(Admission { admissions: self.clone(), caller, lane: hello.lane, slot, pongs }))
    }

    /// Ends the connections of brokers that do not speak this protocol version.
    pub(super) fn stop_below(&self, version: u8) {
        self.0.lock().values().filter(|slot| slot.version < version).for_each(|slot| slot.stop());
    }
}

impl Slot {
    fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Stops the connection and waits for its end, so that calls on a new connection are ordered after its calls.
    async fn leave(&self) {
        self.stop();
        let mut pongs = self.pongs.clone();
        while pongs.changed().await.is_ok() {}
    }

    /// Pings the peer. Returns false if the connection ends before the pong arrives.
    async fn is_alive(&self) -> bool {
        let mut pongs = self.pongs.clone();
        pongs.mark_unchanged();
        self.ping.store(true, Ordering::Release);
        self.waker.wake();
        pongs.changed().await.is_ok()
    }
}

impl Admission {
    /// Returns whether the connection must end, and registers the task to be woken for a stop or a ping.
    pub(super) fn must_stop(&self, cx: &Context<'_>) -> bool {
        self.slot.waker.register(cx.waker());
        self.slot.stop.load(Ordering::Acquire)
    }

    /// Returns whether a ping was requested, and clears the request.
    pub(super) fn take_ping(&self) -> bool {
        self.slot.ping.swap(false, Ordering::AcqRel)
    }

    pub(super) fn pong(&self) {
        self.pongs.send_modify(|pongs| *pongs += 1);
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.admissions.0.lock().remove(&(self.caller.broker_id, self.lane));
    }
}
