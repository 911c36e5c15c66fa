//! Forwards a consumer request to the node that has the instance, as HTTP over a stream from [`Peers`].
//!
//! An instance stays on the node that has created it. Another node searches for it, and remembers where it was. A
//! forwarded request is never forwarded again.

use std::{collections::BTreeMap, time::Duration};

use axum::{
    body::Body,
    http::{
        HeaderName, HeaderValue, Method, Request, StatusCode,
        header::{ACCEPT, ACCEPT_ENCODING, CONNECTION, HOST},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tidemark_gateway::Peers;
use tidemark_system::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

use super::registry::InstanceKey;
use crate::{
    http::{credential::Source, keep_alive, percent},
    rest::{
        call::{Call, no_content},
        error::{RestError, code},
    },
};

/// Request header: the URL under which the client reached the first node.
const BASE_URL: HeaderName = HeaderName::from_static("tidemark-base-url");
/// Request header: the URL of the client's request, if a proxy has rewritten more than its prefix.
const REQUEST_URL: HeaderName = HeaderName::from_static("tidemark-request-url");
/// Request header: the node only reports whether it has the instance.
const PROBE: HeaderName = HeaderName::from_static("tidemark-probe");
/// The status with which a node reports that it does not have the instance.
const NOT_HERE: StatusCode = StatusCode::MISDIRECTED_REQUEST;
/// A node that takes longer to accept a connection or to respond to a probe counts as dead.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a forwarded request may take in addition to the longest poll.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POOL_SIZE: usize = 16;
const PLACES_MAX: usize = 4096;

/// The nodes on which instances were last found.
#[derive(Default)]
struct Places(Mutex<BTreeMap<InstanceKey, i32>>);

impl Places {
    fn note(&self, key: &InstanceKey, node_id: i32) {
        let mut places = self.0.lock();
        if places.len() >= PLACES_MAX {
            places.clear();
        }
        places.insert(key.clone(), node_id);
    }
}

/// The recently used connections of one session to other nodes.
#[derive(Default)]
pub(crate) struct PeerConnections(Mutex<Vec<PeerConnection>>);

struct PeerConnection {
    node_id: i32,
    sender: SendRequest<Body>,
    used_at: Instant,
}

impl PeerConnections {
    /// Locks the pool, and drops the connections that the other node could soon close for being idle.
    fn lock(&self) -> MutexGuard<'_, Vec<PeerConnection>> {
        let mut pool = self.0.lock();
        pool.retain(|connection| connection.used_at.elapsed() < keep_alive::GRACE);
        pool
    }

    fn take(&self, node_id: i32) -> Option<SendRequest<Body>> {
        let mut pool = self.lock();
        let index = pool.iter().position(|connection| connection.node_id == node_id && connection.sender.is_ready())?;
        Some(pool.swap_remove(index).sender)
    }

    fn put(&self, node_id: i32, sender: SendRequest<Body>) {
        let mut pool = self.lock();
        if pool.len() < POOL_SIZE {
            pool.push(PeerConnection { node_id, sender, used_at: Instant::now() });
        }
    }
}

fn is_forwarded(call: &Call) -> bool {
    Source::of(&call.head.extensions).is_some_and(|source| source.is_peer)
}

/// Returns the URL under which the client reaches the instance that it is creating, even if a node of an older release
/// has forwarded the request.
pub(super) fn client_url(call: &Call, key: &InstanceKey) -> String {
    let forwarded = |name| call.head.headers.get(name).filter(|_| is_forwarded(call))?.to_str().ok().map(str::to_owned);
    match forwarded(REQUEST_URL).or_else(|| call.rewritten_url()) {
        Some(group_url) => format!("{group_url}/instances/{}", percent::encode_segment(&key.name)),
        None => forwarded(BASE_URL).unwrap_or_else(|| call.base_url()) + &key.path(),
    }
}

/// Returns the response to another node's probe, or to its request for an instance that this node does not have.
pub(super) fn presence_response(call: &Call, has_instance: bool) -> Option<Response> {
    match (is_forwarded(call), has_instance) {
        (false, _) => None,
        (true, false) => Some(NOT_HERE.into_response()),
        (true, true) => call.head.headers.contains_key(PROBE).then(no_content),
    }
}

pub(super) struct Forwarder<'a> {
    peers: &'a dyn Peers,
    call: &'a Call,
    key: &'a InstanceKey,
    body: &'a Bytes,
}

impl<'a> Forwarder<'a> {
    /// Returns `None` if the bridge runs alone, or if the request has already been forwarded.
    pub(super) fn new(call: &'a Call, key: &'a InstanceKey, body: &'a Bytes) -> Option<Self> {
        let peers = call.bridge.host.peers.as_deref().filter(|_| !is_forwarded(call))?;
        Some(Self { peers, call, key, body })
    }

    /// Forwards the request to the node that has the instance.
    pub(super) async fn forward(&self) -> Result<Response, RestError> {
        let places = self.call.bridge.states.get::<Places>();
        let known = places.0.lock().get(self.key).copied().unwrap_or(self.peers.node_id());
        let mut result = self.forward_to(known).await;
        if !matches!(result, Ok(Some(_))) {
            // The lookup checks that the caller may use the group.
            self.call.bridge.session.client.admin().group_coordinator(&self.key.group).await?;
            let node_id = self.search().await?.ok_or_else(|| self.key.not_found())?;
            places.note(self.key, node_id);
            // A request that may have been executed is not repeated.
            if node_id != known || result.is_ok() {
                result = self.forward_to(node_id).await;
            }
        }
        result?.ok_or_else(|| self.key.not_found())
    }

    /// Returns the other node that has the instance.
    pub(super) async fn search(&self) -> Result<Option<i32>, RestError> {
        let brokers = self.call.bridge.session.client.admin().describe_cluster().await?.brokers;
        let path = format!("{}/subscription", self.key.path());
        let mut probes = FuturesUnordered::new();
        for broker in brokers {
            let mut request = request(Method::GET, &path, Body::empty())?;
            request.headers_mut().insert(PROBE, HeaderValue::from_static("true"));
            probes.push(async move { (broker.id, self.send(broker.id, request, PEER_TIMEOUT).await) });
        }
        let mut result = Ok(None);
        while let Some((node_id, response)) = probes.next().await {
            match response {
                Ok(Some(response)) if response.status().is_success() => return Ok(Some(node_id)),
                Ok(Some(_)) => result = Err(RestError::unavailable(format!("broker {node_id} is busy; try again"))),
                Ok(None) | Err(_) => {}
            }
        }
        result
    }

    /// Forwards the request to one node. Returns `None` if that is this node, is unreachable, or lacks the instance.
    async fn forward_to(&self, node_id: i32) -> Result<Option<Response>, RestError> {
        let head = &self.call.head;
        let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
        let mut request = request(head.method.clone(), target, self.body.clone().into())?;
        let headers = request.headers_mut();
        for (name, value) in head.headers.iter().filter(|(name, _)| [ACCEPT, ACCEPT_ENCODING].contains(name)) {
            headers.append(name, value.clone());
        }
        self.send(node_id, request, self.call.bridge.config.wait_max + REQUEST_TIMEOUT).await
    }

    async fn send(
        &self,
        node_id: i32,
        request: Request<Body>,
        wait_max: Duration,
    ) -> Result<Option<Response>, RestError> {
        if node_id == self.peers.node_id() {
            return Ok(None);
        }
        let Some(mut sender) = self.connect(node_id).await else { return Ok(None) };
        let Ok(Ok(mut response)) = timeout(wait_max, sender.send_request(request)).await else {
            return Err(RestError::unavailable(format!("broker {node_id} did not respond to the forwarded request")));
        };
        self.call.bridge.session.states.get::<PeerConnections>().put(node_id, sender);
        response.headers_mut().remove(CONNECTION);
        response.headers_mut().remove("keep-alive");
        Ok((response.status() != NOT_HERE).then(|| response.map(Body::new)))
    }

    async fn connect(&self, node_id: i32) -> Option<SendRequest<Body>> {
        let bridge = &self.call.bridge;
        if let Some(sender) = bridge.session.states.get::<PeerConnections>().take(node_id) {
            return Some(sender);
        }
        let stream =
            timeout(PEER_TIMEOUT, self.peers.connect(node_id, &bridge.session.principal, bridge.session.address))
                .await
                .ok()?;
        let stream =
            stream.inspect_err(|error| tracing::debug!(node_id, %error, "cannot reach the bridge of a broker")).ok()?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
        #[allow(
            clippy::disallowed_methods,
            reason = "the task ends when the sender and the last response are dropped"
        )]
        tokio::spawn(connection);
        Some(sender)
    }
}

fn request(method: Method, target: &str, body: Body) -> Result<Request<Body>, RestError> {
    let request = Request::builder().method(method).uri(target).header(HOST, "broker").body(body);
    request.map_err(|error| RestError::new(code::BAD_REQUEST, error.to_string()))
}
