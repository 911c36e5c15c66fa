//! Loads a member's openraft instance when it is needed, and unloads it when it is idle.
//!
//! Everything that an instance knows is also in the log and in `member`. openraft takes each load for a restart, so this
//! file corrects two of its conclusions: a leader continues in its term, and a follower whose lease is over gets no new
//! one. `watch` decides when to unload.

use std::sync::{Arc, atomic::Ordering};

use futures_util::{FutureExt, future::BoxFuture};
use openraft::raft::VoteRequest;
use tokio::{
    sync::oneshot,
    time::{Duration, Instant, sleep},
};

use super::{
    config::{Raft, Vote},
    groups::{RaftGroup, RaftGroupError},
    peer::Network,
    serve::{ResponseFuture, ServeError, poll_once},
    state_machine::MemberStateMachine,
    store::LogStore,
};
use crate::{
    raft::{replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// A running openraft instance. It is not unloaded while anybody holds a handle, unless its member steps down.
pub(super) type Handle = Arc<Raft>;

type Waiter = Box<dyn FnOnce(Result<Handle, String>) + Send>;

/// Where a member keeps its instance.
#[derive(Default)]
pub(super) enum Slot {
    #[default]
    Unloaded,
    /// A task is loading or unloading the instance. The waiters get the next one, in order.
    Changing(Vec<Waiter>),
    Loaded(Handle),
    Stopped,
}

impl RaftGroup {
    /// Returns the instance if it is loaded.
    pub(super) fn loaded(&self) -> Option<Handle> {
        if let Slot::Loaded(raft) = &*self.slot.lock() { Some(Arc::clone(raft)) } else { None }
    }

    /// Whether the member has no instance, and none is on its way.
    pub(super) fn is_unloaded(&self) -> bool {
        matches!(*self.slot.lock(), Slot::Unloaded)
    }

    /// Returns the instance, after loading it if necessary.
    pub(super) async fn raft(self: &Arc<Self>) -> Result<Handle, RaftGroupError> {
        let (sender, loaded) = oneshot::channel();
        self.with_raft(Box::new(move |raft| drop(sender.send(raft))));
        loaded.await.map_err(|_| RaftGroupError::NotRunning)?.map_err(RaftGroupError::Refused)
    }

    /// Hands a request to the instance. Requests reach it in the order of the calls, also while it is being loaded.
    pub(super) fn serve_in_order(
        self: &Arc<Self>,
        serve: impl FnOnce(Handle) -> ResponseFuture + Send + 'static,
    ) -> ResponseFuture {
        if let Some(raft) = self.loaded() {
            return poll_once(serve(raft));
        }
        let (sender, served) = oneshot::channel();
        self.with_raft(Box::new(move |raft| drop(sender.send(raft.map(|raft| poll_once(serve(raft)))))));
        async { served.await.unwrap_or_else(|error| Err(error.to_string())).map_err(ServeError::Stopped)?.await }
            .boxed()
    }

    fn with_raft(self: &Arc<Self>, waiter: Waiter) {
        let mut slot = self.slot.lock();
        match &mut *slot {
            Slot::Loaded(raft) => waiter(Ok(Arc::clone(raft))),
            Slot::Stopped => waiter(Err("the Raft group has stopped".to_owned())),
            Slot::Changing(waiters) => waiters.push(waiter),
            Slot::Unloaded => {
                *slot = Slot::Changing(vec![waiter]);
                tasks::spawn(TaskKind::RaftMember, Arc::clone(self).load());
            }
        }
    }

    async fn load(self: Arc<Self>) {
        let Some(replica) = self.replica.upgrade() else { return self.shut_down().await };
        match self.build(&replica).await {
            Ok(raft) => self.run_instance(raft),
            Err(error) => {
                self.shut_down().await;
                if replica.is_run_by(&self) {
                    replica.group_ends(&std::io::Error::other(error));
                }
            }
        }
    }

    /// Creates an instance from the log. It does nothing until [`Self::run_instance`].
    ///
    /// The future is large and rarely needed. Unboxed, it would also make each calling crate compile openraft again.
    pub(super) fn build<'a>(
        self: &'a Arc<Self>,
        replica: &'a Arc<Replica>,
    ) -> BoxFuture<'a, Result<Raft, RaftGroupError>> {
        Box::pin(async move {
            let groups = self.groups().ok_or(RaftGroupError::NotRunning)?;
            let ticks = !self.is_watched();
            let has_no_lease = {
                let mut standing = self.standing.lock();
                standing.has_ticking_config = ticks;
                std::mem::take(&mut standing.is_electing)
            };
            let network = Network::of(self, &groups);
            let store = LogStore(Arc::clone(replica));
            let machine = MemberStateMachine(Arc::clone(replica), Arc::clone(&self.machines));
            replica.set_loading(true, has_no_lease);
            let built = Raft::build(self.node, groups.config(ticks), network, store, machine).await;
            replica.set_loading(false, false);
            // openraft refuses votes until the clock has moved, which takes a while where it is coarse.
            let built_at = Instant::now();
            if Instant::now() == built_at {
                sleep(Duration::from_millis(1)).await;
            }
            built.map_err(|error| RaftGroupError::Storage(error.to_string()))
        })
    }

    /// Takes note that an election needs the instance. A new one would refuse votes for a whole lease, although the
    /// leader has been silent for longer.
    pub(super) fn note_election(&self) {
        let is_loaded = self.loaded().is_some();
        let mut standing = self.standing.lock();
        standing.is_electing = !is_loaded && standing.heard.unwrap_or(self.started).elapsed() >= self.timing.lease();
    }

    /// Returns the request that makes a new instance the leader of its term again. This is safe after an unload, which
    /// loses no entry, and not after a restart.
    fn continuation(&self) -> Option<VoteRequest<super::config::RaftTypes>> {
        let replica = self.replica.upgrade()?;
        let continues = self.has_run.load(Ordering::Acquire) && matches!(replica.role(), Role::Leader { .. });
        #[cfg(any(test, feature = "test-hooks"))]
        let continues = continues || crate::os::planted::Bug::LeaderRestored.is_planted();
        let is_own = |vote: &Vote| continues && vote.committed && vote.leader_id.voted_for == self.node;
        let vote = replica.read().member.as_ref()?.vote.filter(is_own)?;
        Some(VoteRequest::new(vote, replica.account(self)?.last))
    }

    /// Lets openraft's timers run, unless `watch` takes their place.
    pub(super) fn set_timers(&self, raft: &Raft) {
        raft.runtime_config().elect(self.may_elect.load(Ordering::Acquire) && !self.is_watched());
        raft.runtime_config().tick(!self.is_watched());
    }

    /// Starts an instance and hands it to the waiters, unless the group has stopped in the meantime.
    pub(super) fn run_instance(self: &Arc<Self>, raft: Raft) {
        let continuation = self.continuation();
        let mut slot = self.slot.lock();
        let waiters = match &mut *slot {
            Slot::Stopped => return,
            Slot::Changing(waiters) => std::mem::take(waiters),
            Slot::Unloaded | Slot::Loaded(_) => Vec::new(),
        };
        self.set_timers(&raft);
        raft.run();
        let raft = Arc::new(raft);
        if let Some(request) = continuation {
            // One poll puts the request into openraft's queue, ahead of the waiters.
            drop(tokio::task::unconstrained(raft.vote(request)).now_or_never());
        }
        waiters.into_iter().for_each(|waiter| waiter(Ok(Arc::clone(&raft))));
        *slot = Slot::Loaded(raft);
        drop(slot);
        self.has_run.store(true, Ordering::Release);
        self.sessions.note_loaded();
        self.standing.lock().used = Instant::now();
        self.stir();
    }

    /// Unloads the instance if `may_go` holds for it. Returns whether it did.
    pub(super) async fn unload(self: &Arc<Self>, replica: &Replica, may_go: impl FnOnce(&Handle) -> bool) -> bool {
        let raft = {
            let mut slot = self.slot.lock();
            let Slot::Loaded(raft) = &*slot else { return false };
            if !may_go(raft) {
                return false;
            }
            let raft = Arc::clone(raft);
            *slot = Slot::Changing(Vec::new());
            raft
        };
        // The core may have stopped already.
        let _ = raft.shutdown().await;
        drop(raft);
        self.sessions.note_unloaded();
        while Arc::strong_count(&self.machines) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        // The next instance assumes that the whole log is durable. If the journal has failed, the broker is stopping.
        if replica.journal_synced().await.is_err() {
            self.shut_down().await;
            return true;
        }
        self.forget_replicated(replica);
        self.renew_offers();
        replica.log_step("the Raft member has unloaded its instance");
        let mut slot = self.slot.lock();
        match &*slot {
            Slot::Changing(waiters) if waiters.is_empty() => *slot = Slot::Unloaded,
            Slot::Changing(_) => _ = tasks::spawn(TaskKind::RaftMember, Arc::clone(self).load_boxed()),
            _ => {}
        }
        true
    }

    /// The box keeps the compiler from following the cycle of loading, watching and unloading.
    fn load_boxed(self: Arc<Self>) -> BoxFuture<'static, ()> {
        self.load().boxed()
    }

    /// Stops the member for good, and waits until its instance writes nothing more.
    pub(super) async fn shut_down(&self) {
        let slot = std::mem::replace(&mut *self.slot.lock(), Slot::Stopped);
        self.resign();
        match slot {
            Slot::Loaded(raft) => {
                self.sessions.note_unloaded();
                // The core may have stopped already.
                let _ = raft.shutdown().await;
            }
            Slot::Changing(waiters) => {
                waiters.into_iter().for_each(|waiter| waiter(Err("the Raft group has stopped".to_owned())));
            }
            Slot::Unloaded | Slot::Stopped => {}
        }
    }

    /// Sets whether the member may start elections by itself.
    pub(super) fn allow_elections(self: &Arc<Self>, allowed: bool) {
        let slot = self.slot.lock();
        let before = self.may_elect.swap(allowed, Ordering::AcqRel);
        if let Slot::Loaded(raft) = &*slot {
            self.set_timers(raft);
        }
        drop(slot);
        if allowed && !before {
            self.stir();
        }
    }
}

impl Replica {
    /// Whether this is the replica's current group.
    pub(super) fn is_run_by(&self, group: &Arc<RaftGroup>) -> bool {
        self.group.load().as_ref().is_some_and(|current| Arc::ptr_eq(current, group))
    }

    fn set_loading(&self, is_loading: bool, has_no_lease: bool) {
        if let Some(member) = &mut self.write().member {
            (member.is_loading, member.has_no_lease) = (is_loading, has_no_lease);
        }
    }
}
