//! The consumer instances of this node. Each has a task that executes its commands in order and ends when it expires.

use std::{collections::BTreeMap, sync::Arc};

use axum::response::Response;
use futures_util::{
    FutureExt,
    future::{pending, select},
};
use tidemark_server_gateway::LoginEnd;
use tidemark_system::Mutex;
use tokio::{
    sync::{
        mpsc::{self, error::TrySendError},
        oneshot, watch,
    },
    task::JoinSet,
    time::sleep,
};

use super::{command::Command, instance::Instance, settings::InstanceSettings};
use crate::{
    bridge::Bridge,
    http::percent,
    rest::{
        call::Call,
        error::{RestError, code},
    },
};

/// The number of requests that can wait for one instance.
const QUEUE_LENGTH: usize = 32;

/// Identifies an instance. The principal is part of the key, so no principal can reach the instances of another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InstanceKey {
    principal: Arc<str>,
    pub(super) group: String,
    pub(super) name: String,
}

impl InstanceKey {
    pub(super) fn new(call: &Call, name: String) -> Self {
        Self { principal: Arc::clone(&call.bridge.session.principal), group: call.parameter("group").to_owned(), name }
    }

    pub(super) fn path(&self) -> String {
        format!("/consumers/{}/instances/{}", percent::encode_segment(&self.group), percent::encode_segment(&self.name))
    }

    pub(super) fn not_found(&self) -> RestError {
        let Self { group, name, .. } = self;
        let message = format!(
            "consumer instance {name:?} of group {group:?} was not found; it may have expired, so create it again"
        );
        RestError::new(code::UNKNOWN_INSTANCE, message)
    }

    pub(super) fn already_exists(&self) -> RestError {
        let Self { group, name, .. } = self;
        RestError::new(code::INSTANCE_EXISTS, format!("consumer instance {name:?} of group {group:?} already exists"))
    }
}

#[derive(Default)]
pub(crate) struct Instances(Mutex<Registry>);

#[derive(Default)]
struct Registry {
    handles: BTreeMap<InstanceKey, InstanceHandle>,
    tasks: JoinSet<()>,
}

/// The sending side of an instance's queue.
#[derive(Clone)]
pub(super) struct InstanceHandle {
    queue: mpsc::Sender<Job>,
    /// Ends a waiting poll, so that a deletion does not queue behind it.
    interrupt: watch::Sender<()>,
}

struct Job {
    caller: Bridge,
    command: Command,
    interrupt: watch::Receiver<()>,
    reply: oneshot::Sender<Result<Response, RestError>>,
}

impl Instances {
    pub(super) fn get(&self, key: &InstanceKey) -> Option<InstanceHandle> {
        self.0.lock().handles.get(key).filter(|handle| !handle.queue.is_closed()).cloned()
    }

    pub(super) fn create(
        &self,
        bridge: &Bridge,
        key: InstanceKey,
        settings: InstanceSettings,
    ) -> Result<(), RestError> {
        let mut registry = self.0.lock();
        registry.handles.retain(|_, handle| !handle.queue.is_closed());
        while registry.tasks.try_join_next().is_some() {}
        if registry.handles.contains_key(&key) {
            return Err(key.already_exists());
        }
        if registry.handles.len() >= bridge.config.consumers_max {
            return Err(RestError::unavailable(
                "there are too many consumer instances; delete unused ones, or raise tidemark.http.consumers.max",
            ));
        }
        let free = bridge.config.consumers_max - registry.handles.len();
        let part = bridge.take_part(&bridge.tenants.consumers, free, "consumer instances")?;
        let login_ended = bridge.broker.as_ref().and_then(|broker| broker.watch_login()(&key.principal));
        let (queue, jobs) = mpsc::channel(QUEUE_LENGTH);
        let running = run(key.clone(), Instance::new(bridge.clone(), settings), jobs, login_ended);
        registry.tasks.spawn(running.map(move |()| drop(part)));
        registry.handles.insert(key, InstanceHandle { queue, interrupt: watch::Sender::new(()) });
        Ok(())
    }

    pub(super) fn remove(&self, key: &InstanceKey) {
        self.0.lock().handles.remove(key);
    }

    /// Ends all instances, and waits until they have left their groups.
    pub(crate) async fn close(&self) {
        let Registry { handles, mut tasks } = std::mem::take(&mut *self.0.lock());
        drop(handles);
        while tasks.join_next().await.is_some() {}
    }
}

impl InstanceHandle {
    pub(super) async fn execute(
        &self,
        caller: &Bridge,
        key: &InstanceKey,
        command: Command,
    ) -> Result<Response, RestError> {
        if matches!(command, Command::Delete) {
            self.interrupt.send_replace(());
        }
        let (reply, response) = oneshot::channel();
        let job = Job { caller: caller.clone(), command, interrupt: self.interrupt.subscribe(), reply };
        self.queue.try_send(job).map_err(|error| match error {
            TrySendError::Full(_) => RestError::unavailable("too many requests are waiting for this consumer instance"),
            TrySendError::Closed(_) => key.not_found(),
        })?;
        response.await.unwrap_or_else(|_| Err(key.not_found()))
    }
}

async fn run(key: InstanceKey, mut instance: Instance, mut jobs: mpsc::Receiver<Job>, login_ended: Option<LoginEnd>) {
    let timeout = instance.bridge.config.consumer_timeout;
    let probe = instance.bridge.probe.as_ref();
    let given_up = probe.map_or_else(|| pending().boxed(), |probe| probe.until_given_up());
    // The instance has fetched records, which the next user with this name must not get.
    let mut given_up = select(given_up, login_ended.unwrap_or_else(|| pending().boxed())).map(drop);
    while !instance.is_deleted {
        let job = tokio::select! {
            biased;
            // Its client may have got 404 and have made a new one, with which this one would share the partitions.
            () = &mut given_up => None,
            job = jobs.recv() => job,
            () = sleep(timeout) => {
                tracing::info!(group = key.group, instance = key.name, ?timeout, "an unused consumer instance has expired");
                None
            }
            () = instance.idle() => None,
        };
        let Some(Job { caller, command, mut interrupt, mut reply }) = job else { break };
        let cancelled = async {
            tokio::select! {
                _ = interrupt.changed() => {}
                () = reply.closed() => {}
            }
        };
        let response = tokio::select! {
            biased;
            () = &mut given_up => {
                // Nobody has got what a poll has read so far, so that must not be committed.
                instance.is_processing = true;
                break;
            }
            response = instance.execute(caller, command, cancelled) => response,
        };
        if instance.is_deleted {
            // The name must be free when the client receives the response.
            jobs.close();
        }
        let _ = reply.send(response);
    }
    drop(jobs);
    instance.abandon().await;
}
