//! The messages of the link. Each is JSON after a length of four bytes, and a reader ignores fields that it lacks.
//!
//! ```text
//! connection       edge: Hello    core: Reply          then the frames of `mux`
//! first stream     core: Notice   edge: Report         each with the whole state, whenever that changes
//! other streams    opener: Request   other: Reply      then raw bytes, or an Overview
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidemark_client::wire::{edge::is_label, health::Loss, splice};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{
    error::{LinkError, Result, printable, refused, temporary},
    host::{Caller, Limits, Wire},
    packed::in_chunks,
    settings::{Labels, Outcome, SettingsRequest, SiteSettings},
};

/// The only version of the protocol so far.
pub(crate) const VERSION: u32 = 1;
/// The limit on a hello, which anybody can send, and on a report, which the core stores.
pub(crate) const SMALL_BYTES_MAX: usize = 8 << 10;
pub(crate) const BYTES_MAX: usize = 64 << 10;
pub(crate) const SERVICES_MAX: usize = 64;
pub(crate) const TIMEOUTS_MS: std::ops::RangeInclusive<u64> = 1000..=3_600_000;

/// As the address of a broker, this asks the service `kafka` to run a query. Release 0.1.1 passes it on, or refuses it.
pub(crate) const QUERY: &str = "query";

/// The first message of an edge.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hello {
    /// The oldest version of the protocol that the edge speaks.
    pub version_min: u32,
    pub name: String,
    /// The secret of the token, until the edge has been admitted once.
    pub secret: Option<String>,
    pub cluster: String,
    pub broker: i32,
    /// The leader epoch in which that broker dials.
    pub epoch: i32,
    /// A random number for each start.
    pub process: u64,
    pub release: String,
    pub timeout_ms: u64,
    pub services: Vec<String>,
    /// Release 0.1.1 does not send this, and cannot continue copies.
    pub past: Option<Past>,
    /// Whether the core may configure the edge, and whether that has edges itself.
    pub is_managed: bool,
    pub is_core: bool,
    /// Whether its operator has turned that off, whatever the token says.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub declines_settings: bool,
    /// The ids of the tenants that it has not got from the core.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<String>,
}

/// What shows the core that an edge has lost some of its past.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Past {
    /// The number of the last connection that the edge has stored. An older image of it has a lower one.
    pub links: u64,
    /// A number that is new after each restore.
    pub restore: i32,
    /// Whether it has a copy of the core's registry of devices.
    pub has_registry: bool,
}

/// A loss on its way to the core.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SentLoss {
    site: String,
    id: String,
    version: i64,
    records: i64,
    message: String,
}

impl SentLoss {
    pub fn of(Loss { site, id, version, records, message, .. }: Loss) -> Self {
        Self { site, id, version, records, message }
    }

    /// An edge can name neither another edge nor a loss that the core has found.
    pub fn received_from(self, edge: &str) -> Loss {
        let site = if self.site.is_empty() { edge.to_owned() } else { format!("{edge}/{}", self.site) };
        Loss { site, version: self.version, records: self.records, ..Loss::new(format!("/{}", self.id), self.message) }
    }
}

impl Hello {
    pub fn check(&self) -> Result<()> {
        if self.version_min > VERSION {
            let (own, needed) = (env!("CARGO_PKG_VERSION"), self.version_min);
            return Err(refused(format!(
                "the core is too old: release {own} speaks version {VERSION} of the link, and this edge needs {needed}; upgrade the core"
            )));
        }
        let is_word = |text: &String| text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_graphic());
        let is_valid = self.services.iter().chain([&self.name]).all(|name| is_label(name))
            && self.services.len() <= SERVICES_MAX
            && [&self.cluster, &self.release].into_iter().all(is_word)
            && TIMEOUTS_MS.contains(&self.timeout_ms);
        if is_valid { Ok(()) } else { Err(refused("the hello of the edge is invalid")) }
    }
}

/// The answer to a hello or a request.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reply {
    error: Option<LinkError>,
    /// The brokers of the edge, if the stream leads to its log.
    brokers: Vec<i32>,
}

/// What the core tells an edge.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notice {
    /// The pin of the core's newest key.
    pub core_pin: String,
    pub addresses: Vec<String>,
    /// The cluster ids of the core, of its own core, and so on.
    pub ancestors: Vec<String>,
    /// The fingerprint of the edge's copies and limits.
    pub up: u64,
    /// The fingerprint of the topics that go down, or 0 without any.
    pub down: u64,
    /// Whether the edge must make a new key.
    pub renews: bool,
    /// The pin of that key, once the core has stored it.
    pub next_pin: Option<String>,
    /// A number that the edge must repeat.
    pub ping: u64,
    /// Whether the core's settings make copies stop when their sources begin again.
    pub stops_copies: bool,
    /// The fingerprint of the edge's losses that nobody has acknowledged, if the core records losses.
    pub losses: Option<u64>,
    /// The digest of a managed edge's package, unless its documents disagree.
    pub package: Option<String>,
    /// Whether they do, or are missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_package: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grant: Option<Grant>,
    /// Whether the core takes [`Request::PackedKafka`].
    pub compresses: bool,
    /// Whether this broker answers all data within seconds, and another could take its place.
    pub is_replaceable: bool,
    /// The time between the heartbeats of such a broker.
    pub heartbeat_ms: Option<u64>,
    /// The core's documents may be older than the site's settings, so a site that has settings keeps them.
    pub is_restored: bool,
    /// Whether the core takes [`Request::Messages`].
    pub carries_messages: bool,
    pub now_ms: i64,
}

/// The names for which the core issues a site's certificate.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub hosts: Vec<String>,
    /// The digest of the CA.
    pub authority: String,
}

/// What an edge tells the core.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub health: Health,
    pub next_pin: Option<String>,
    pub pong: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<Outcome>,
    /// The kinds of things that a managed site has refused under its current settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusals: Vec<String>,
    /// The number of this connection, once the edge has stored it.
    pub links: u64,
    pub now_ms: i64,
}

/// The state of an edge, as it reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// The number of its brokers.
    pub brokers: u64,
    /// The number of those that run.
    pub brokers_up: u64,
    /// The free space on the disk of the broker that holds the link.
    pub free_bytes: Option<u64>,
    /// The whole days until that disk is full, if it fills up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_full_in_days: Option<u64>,
    /// The number of topics that go up.
    pub topics_up: u64,
    /// The number of topics that come down.
    pub topics_down: u64,
    /// The offsets that wait to go up.
    pub lag_up: i64,
    /// The offsets that wait to come down.
    pub lag_down: i64,
    /// The bytes that the link has carried in both directions on this day of UTC.
    pub bytes_today: Option<u64>,
    /// The same in this month.
    pub bytes_this_month: Option<u64>,
    /// A sentence for each topic that is refused or held up. A report also has what the edge's own check finds.
    pub problems: Vec<String>,
}

/// The header of a stream.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// An edge wants the broker of the core with this address, or any for an empty one.
    Kafka(String),
    Service(ServiceRequest),
    /// A broker wants a service through the link to the core, which another broker of the edge holds.
    Upward(ServiceRequest),
    /// A broker asks whether an edge still responds on another broker's link, and names the address of its clone.
    Probe(String, Option<String>),
    /// A broker makes another one apply the latest changes.
    Refresh,
    /// An edge wants the core's time and the secret under which the core seals for it. Its brokers pass this on.
    TimeAndSecret,
    /// An operator asks about one edge, or about all.
    Describe(Option<String>),
    Change(Change),
    /// An operator admits the key with this pin, which has knocked.
    Admit(Invitation, String),
    /// A broker asks another one which edges it has refused.
    Knocks,
    /// An edge reports its losses, and learns for each whether the core's operator has acknowledged it.
    Losses(Vec<SentLoss>),
    /// Like `Kafka`, and the bytes after the reply are compressed.
    PackedKafka(String),
    /// A managed edge wants its package with its digest, compressed.
    Package,
    /// A regional site reports about its edges.
    Sites(SitesBelow),
    /// An operator plans or makes a change of a document.
    Settings(SettingsRequest),
    /// An operator changes the labels of an edge.
    Label(String, Labels),
    /// An operator asks for the documents.
    Documents,
    /// An edge opens the stream for unstored messages.
    Messages,
    /// An edge wants a certificate for this public key.
    Certificate(String),
    /// An operator asks for the names in an edge's certificate, or replaces them.
    Hosts(String, Option<Vec<String>>),
    /// An operator asks for the CA of the sites.
    Authority,
    /// An operator asks for the versions of a document.
    History(String),
    /// An operator asks for so many lines of an edge's log. Brokers pass this on.
    Log(String, usize),
}

/// All sites in a range of names, each with the digest of what it has from the documents of the core above.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SitesBelow {
    pub after: String,
    pub up_to: Option<String>,
    pub sites: BTreeMap<String, (String, SiteSettings)>,
}

impl Request {
    /// Whether the two ends of the stream compress its bytes.
    pub fn is_packed(&self) -> bool {
        matches!(self, Self::PackedKafka(_) | Self::Package)
            || matches!(self, Self::Service(own) if own.broker_address == QUERY)
    }
}

/// Asks for a stream to a service.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ServiceRequest {
    /// `SITE/NAME` or `NAME`.
    pub service: String,
    /// The core fills this in.
    pub caller: Option<Caller>,
    /// Whether to find out only if the service is available.
    pub is_check: bool,
    /// For `kafka`: the broker by its id or by its own address. Without either, any broker will do.
    pub broker_id: Option<i32>,
    pub broker_address: String,
    /// For `kafka`: the ids, hosts and ports under which the client reaches the brokers.
    pub ports: Vec<(i32, String, u16)>,
    /// For `kafka`: whether access to the copies that have come down is enough. Every edge allows that.
    pub is_for_copies: bool,
}

/// What an operator can change in a core.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Change {
    /// Makes a token.
    Invite(Invitation),
    /// Changes the limits of an edge.
    Limit(String, Limits),
    /// Locks an edge out, and withdraws its token.
    Revoke(String),
    /// Forgets an edge that is locked out or has never joined.
    Remove(String),
    /// Renews the key of an edge, or that of the core.
    Rotate(Option<String>),
    /// Sets or removes the rule for a service.
    Rule(String, Option<Rule>),
}

/// The options of an invitation.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Invitation {
    /// The name of the edge.
    pub name: String,
    /// How long the token can be used.
    pub valid_ms: i64,
    /// What the edge may store.
    pub limits: Limits,
    /// Whether the token may replace an edge that has joined.
    pub replaces: bool,
    /// Whether topics may have the edge's prefix already.
    pub adopts: bool,
    /// The labels that the edge gets besides those that it has.
    #[serde(default)]
    pub labels: Labels,
}

/// Who provides a service, and which edges may use it. An entry is the name of a site, or a beginning and `*`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The sites, among which `core` is the core.
    pub providers: Vec<String>,
    /// The edges.
    pub consumers: Vec<String>,
}

/// A stream whose request was accepted.
pub(crate) struct Opened {
    pub wire: Wire,
    pub brokers: Vec<i32>,
}

impl Opened {
    pub fn of(wire: Wire) -> Self {
        Self { wire, brokers: Vec::new() }
    }

    /// A stream that has only these bytes, and discards what it gets.
    pub fn with(bytes: Vec<u8>) -> Self {
        Self::of(Box::new(tokio::io::join(std::io::Cursor::new(bytes), tokio::io::sink())))
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_vec(message).unwrap_or_default();
    [&(json.len() as u32).to_be_bytes()[..], &json].concat()
}

pub(crate) async fn send(wire: &mut (dyn AsyncWrite + Send + Unpin), encoded: Vec<u8>) -> Result<()> {
    wire.write_all(&encoded).await?;
    Ok(wire.flush().await?)
}

/// Reads one message and nothing after it. Memory grows only as the bytes arrive.
pub(crate) async fn receive<T: DeserializeOwned>(
    wire: &mut (dyn AsyncRead + Send + Unpin),
    bytes_max: usize,
) -> Result<T> {
    // The parser's message could quote a secret.
    serde_json::from_slice(&receive_bytes(wire, bytes_max).await?)
        .map_err(|_| temporary("the message is not one that this release knows; upgrade the older side"))
}

async fn receive_bytes(wire: &mut (dyn AsyncRead + Send + Unpin), bytes_max: usize) -> Result<Vec<u8>> {
    let (len, mut bytes) = (wire.read_u32().await?, Vec::new());
    if len as usize > bytes_max {
        return Err(temporary(format!("a message has {len} bytes, and the limit is {bytes_max}")));
    }
    if wire.take(len.into()).read_to_end(&mut bytes).await? < len as usize {
        return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
    }
    Ok(bytes)
}

/// Sends a hello or a request, and waits for the reply. The caller limits the duration.
pub(crate) async fn ask(mut wire: Wire, encoded: Vec<u8>) -> Result<Opened> {
    send(&mut wire, encoded).await?;
    Ok(Opened { brokers: receive_reply(&mut wire).await?, wire })
}

/// Returns the brokers that the reply names, or its error.
pub(crate) async fn receive_reply(wire: &mut (dyn AsyncRead + Send + Unpin)) -> Result<Vec<i32>> {
    match receive(wire, BYTES_MAX).await? {
        Reply { error: Some(error), .. } => Err(LinkError { message: printable(&error.message), ..error }),
        Reply { brokers, .. } => Ok(brokers),
    }
}

/// Sends the reply, and then copies bytes until both directions have ended or one side fails.
pub(crate) async fn answer(wire: Wire, outcome: Result<Opened>) {
    answer_packed(wire, outcome, None).await;
}

/// Like [`answer`]. If the bytes after the reply travel in chunks, `compresses` says whether this end compresses its own.
pub(crate) async fn answer_packed(mut wire: Wire, outcome: Result<Opened>, compresses: Option<bool>) {
    let (reply, other) = match outcome {
        Ok(Opened { wire, brokers }) => (Reply { error: None, brokers }, wire),
        Err(error) => (Reply { error: Some(error), brokers: Vec::new() }, Opened::with(Vec::new()).wire),
    };
    if send(&mut wire, encode(&reply)).await.is_ok() {
        splice(if let Some(compresses) = compresses { in_chunks(wire, compresses) } else { wire }, other).await;
    }
}
