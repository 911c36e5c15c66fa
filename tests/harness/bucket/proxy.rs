//! The controls of an HTTP proxy in front of a bucket. `relay` moves the bytes.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use tidemark_store::SharedStore;
use tidemark_system::Mutex;

use super::relay::Relay;

/// The kinds of requests, as a cloud charges them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A write, with or without a condition.
    Put,
    /// A read of an object or a range.
    Get,
    /// One page of a listing.
    List,
    /// A deletion.
    Delete,
}

/// A request that has arrived completely.
#[derive(Debug, Clone)]
pub struct Request {
    /// How many requests came before it, since the start or [`Proxy::reset`]. Retries count.
    pub number: usize,
    /// Its kind.
    pub kind: Kind,
    /// The object's name below the bucket's URL. It is empty for a listing.
    pub name: String,
    /// Whether it has `If-None-Match`.
    pub is_conditional: bool,
    /// The size of its body.
    pub bytes: usize,
}

/// What happens to a request. A store tries a request four times, so it hides a single temporary fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The server does not get it. The connection stays silent until the client leaves or the rule changes, and then closes.
    Hang,
    /// The server executes it, and then it hangs in the same way.
    HangAfter,
    /// The answer is 503 SlowDown.
    Unavailable,
    /// The answer is 403 AccessDenied.
    Forbidden,
    /// The connection closes in the middle of the answer's body, if that has one.
    CutBody,
    /// The server executes it, and the connection closes without an answer.
    LoseAnswer,
    /// A conditional write replaces the object.
    IgnoreCondition,
}

type Rule = Arc<dyn Fn(&Request) -> Option<Fault> + Send + Sync>;

#[derive(Default)]
pub(super) struct State {
    pub requests: Vec<Request>,
    pub rule: Option<Rule>,
    pub rule_changes: u64,
    pub delay: Duration,
    pub hanging: usize,
    pub answered_bytes: u64,
    pub is_stopped: bool,
}

/// A proxy from [`super::Bucket::proxied`]. It stops when it is dropped.
pub struct Proxy {
    address: SocketAddr,
    relay: Arc<Relay>,
}

impl Proxy {
    pub(super) fn start(server: SocketAddr, store: SharedStore) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let relay = Arc::new(Relay { server, store, state: Mutex::default() });
        let proxy = Self { address: listener.local_addr().unwrap(), relay: relay.clone() };
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !relay.state.lock().is_stopped).flatten() {
                let relay = relay.clone();
                thread::spawn(move || relay.serve(&client));
            }
        });
        proxy
    }

    /// Returns where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Holds each request back for this long.
    pub fn delay(&self, delay: Duration) {
        self.relay.state.lock().delay = delay;
    }

    /// Replaces the rule, which runs before each request is passed on and may block it.
    pub fn on_request(&self, rule: impl Fn(&Request) -> Option<Fault> + Send + Sync + 'static) {
        let mut state = self.relay.state.lock();
        state.rule = Some(Arc::new(rule));
        state.rule_changes += 1;
    }

    /// Replaces the rule with a hook for the request with this [`Request::number`].
    pub fn at(&self, number: usize, hook: impl Fn(&Request) -> Option<Fault> + Send + Sync + 'static) {
        self.on_request(move |request| if request.number == number { hook(request) } else { None });
    }

    /// Replaces the rule with a fault for all requests.
    pub fn fail(&self, fault: Fault) {
        self.on_request(move |_| Some(fault));
    }

    /// Removes the rule.
    pub fn heal(&self) {
        self.on_request(|_| None);
    }

    /// Returns all requests so far.
    pub fn requests(&self) -> Vec<Request> {
        self.relay.state.lock().requests.clone()
    }

    /// Counts the requests of one kind.
    pub fn count(&self, kind: Kind) -> usize {
        self.relay.state.lock().requests.iter().filter(|request| request.kind == kind).count()
    }

    /// Returns the size of the bodies that came from the server.
    pub fn answered_bytes(&self) -> u64 {
        self.relay.state.lock().answered_bytes
    }

    /// Counts the requests that hang now.
    pub fn hanging(&self) -> usize {
        self.relay.state.lock().hanging
    }

    /// Forgets the requests and bytes so far.
    pub fn reset(&self) {
        let mut state = self.relay.state.lock();
        state.requests.clear();
        state.answered_bytes = 0;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.relay.state.lock().is_stopped = true;
        self.heal();
        // This wakes the thread that accepts connections.
        let _ = TcpStream::connect(self.address);
    }
}
