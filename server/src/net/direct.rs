//! Serves the writes of a client in this process on that client's task, without a frame and without a copy.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_wire::direct::{DirectWrites, StartedWrite, Write};
use tokio::{sync::watch, time::Instant};

use super::Net;
use crate::{
    api::{ConnectionInfo, DispatchResult, HandlerAction, Part, ReplyFuture},
    tasks::{self, TaskKind},
};

const STOPPING: &str = "the broker is stopping";
/// A panic in a handler fails one request, as it would close one connection.
const PANICKED: &str = "the handler has panicked";

pub(crate) struct DirectClient {
    pub net: Arc<Net>,
    pub broker_id: i32,
    pub info: Arc<ConnectionInfo>,
    pub client_id: Bytes,
    pub shutdown: watch::Receiver<bool>,
}

impl DirectClient {
    /// A handler that has yet to append must not do so after the shutdown. It may hold a partition's lock, so it gets a
    /// task if its caller has not promised to wait for it.
    fn guard(&self, waiting: ReplyFuture, needs_task: bool) -> ReplyFuture {
        let mut shutdown = self.shutdown.clone();
        let waiting = async move {
            tokio::select! {
                biased;
                _ = shutdown.wait_for(|shutdown| *shutdown) => Err(STOPPING.to_owned()),
                reply = waiting => reply,
            }
        };
        match needs_task {
            true => tasks::spawn(TaskKind::Connection, waiting).map(|ended| ended.map_err(|_| PANICKED)?).boxed(),
            false => waiting.boxed(),
        }
    }
}

impl DirectWrites for DirectClient {
    fn broker_id(&self) -> i32 {
        self.broker_id
    }

    fn start(&self, version: i16, request: Write) -> Result<StartedWrite, String> {
        if *self.shutdown.borrow() || self.shutdown.has_changed().is_err() {
            return Err(STOPPING.to_owned());
        }
        let (net, since, needs_task) = (self.net.clone(), Instant::now(), !matches!(request, Write::Produce(_)));
        let dispatch = || net.dispatcher.dispatch_write(&self.info, &self.client_id, version, request);
        let dispatched = catch_unwind(AssertUnwindSafe(dispatch)).map_err(|_| PANICKED)?;
        let (DispatchResult { action, api, throttle_ms, .. }, bytes) = dispatched.map_err(|why| why.to_string())?;
        net.metrics.bytes_in.add(bytes as u64);
        let (action, is_placed) = match action {
            HandlerAction::Exclusive(waiting) => (HandlerAction::Exclusive(self.guard(waiting, needs_task)), false),
            action => (action, true),
        };
        let response = Box::pin(async move {
            let mut reply = AssertUnwindSafe(action.reply()).catch_unwind().await.map_err(|_| PANICKED)??;
            net.metrics.bytes_out.add(reply.len() as u64);
            net.dispatcher.answered(api, since.elapsed());
            Ok(if let Some(Part::Bytes(body)) = reply.parts.pop() { body } else { Bytes::new() })
        });
        Ok(StartedWrite { response, is_placed, throttle_ms })
    }
}
