//! A broker's registration. `controller` tracks its heartbeats.

use uuid::Uuid;

use super::{FieldReader, FieldWriter, release::Release};

/// The name of the listener of a broker that registers no list of listeners.
pub const DEFAULT_LISTENER: &str = "PLAINTEXT";
/// The only listener of a process that stands in for one of Kafka's controllers. Clients do not see such a broker, because
/// it lacks their listeners, and it gets no partitions.
pub const CONTROLLER_ONLY: &str = "CONTROLLER_ONLY";

/// The encoded size of a listener with an empty name and host.
const LISTENER_LEN_MIN: usize = 6;

/// A network address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// The advertised address of one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerEndpoint {
    /// The listener's name in upper case.
    pub name: String,
    /// The host name or address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl ListenerEndpoint {
    /// Writes a list. An empty list takes no bytes, so brokers that know only one listener can read the result.
    pub fn write_list(out: &mut FieldWriter, listeners: &[Self]) {
        if !listeners.is_empty() {
            out.list(listeners, |out, listener| {
                out.text(&listener.name);
                out.text(&listener.host);
                out.short(listener.port);
            });
        }
    }

    /// Reads a list that is not empty.
    pub fn read_list(body: &mut FieldReader) -> Option<Vec<Self>> {
        let listeners = body
            .list(LISTENER_LEN_MIN, |body| Some(Self { name: body.text()?, host: body.text()?, port: body.short()? }));
        listeners.filter(|listeners| !listeners.is_empty())
    }
}

/// A broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Node id.
    pub id: i32,
    /// Identifies one run of the broker's process, and names its [`Release`].
    pub incarnation: Uuid,
    /// The id of the data directory, or nil if unknown. A changed id means that the broker has lost all its logs.
    pub directory_id: Uuid,
    /// Advertised host.
    pub host: String,
    /// Advertised port.
    pub port: u16,
    /// All listeners, the first of which is at `host` and `port`. Empty if that is the only one and a plaintext
    /// [`DEFAULT_LISTENER`], or if the broker runs alone.
    pub listeners: Vec<ListenerEndpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The address for other brokers. A standalone broker has none.
    pub raft: Option<Endpoint>,
    /// Whether the broker has missed its heartbeats or is shutting down. Clients are not directed to a fenced broker,
    /// and new replicas avoid it if possible.
    pub fenced: bool,
}

impl Broker {
    /// Whether the process stands in for one of Kafka's controllers.
    #[doc(hidden)]
    pub fn is_only_controller(&self) -> bool {
        matches!(&self.listeners[..], [only] if only.name == CONTROLLER_ONLY)
    }

    /// Returns the release that the broker ran when it last registered.
    pub fn release(&self) -> Release {
        Release::of(self.incarnation)
    }

    /// Returns the host and port of the named listener, or of the first one if no name is given.
    pub fn address_on(&self, listener: Option<&str>) -> Option<(&str, u16)> {
        match listener.filter(|name| *name != DEFAULT_LISTENER || !self.listeners.is_empty()) {
            Some(name) => self.listeners.iter().find(|own| own.name == name).map(|own| (own.host.as_str(), own.port)),
            None => Some((&self.host, self.port)),
        }
    }
}
