//! One connection to a broker, with pipelined requests and ordered responses. Callers choose the broker and handle
//! retries.
//!
//! One task per connection writes the requests and delivers the responses. It ends, and fails all pending calls, when
//! the stream ends, when it makes no progress for the timeout of a call, when a response is invalid, or when the last
//! handle is dropped.

pub(crate) mod direct;
pub(crate) mod lookout;
pub(crate) mod mismatch;
pub(crate) mod own_versions;
mod progress;
pub(crate) mod raw;
mod sasl;
mod task;
mod throttle;

use std::{
    collections::HashMap,
    io,
    marker::PhantomData,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::future::OptionFuture;
use kafka_protocol::{
    messages::{ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, SaslAuthenticateRequest},
    protocol::{Message, StrBytes},
};
use lookout::Lookout;
use progress::{Progress, WatchedStream};
use sasl::{Session, Transport};
use task::{Caller, Closure, OutgoingRequest, State};
pub(crate) use throttle::Throttle;
pub use throttle::Traffic;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    time::{Instant, timeout},
};

use crate::{
    config::ClientConfig,
    error::{ClientError, Subject},
    kafka_error::KafkaError,
    security::Login,
    stream::Stream,
    tasks,
    wire::{Call, decode_answer, encode_request},
};

/// The key, the first version and the last version of each of Tidemark's own requests that a broker serves.
pub(crate) type OwnVersions = Vec<(i16, i16, i16)>;

/// ApiVersions' own key, as a broker lists it.
const API_VERSIONS: i16 = 18;

/// A handle to an open connection; clones share it.
#[derive(Debug, Clone)]
pub struct Connection(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    address: Arc<str>,
    client_id: String,
    request_timeout: Duration,
    /// Limits the requests in flight.
    in_flight: Arc<Semaphore>,
    requests: mpsc::Sender<OutgoingRequest>,
    /// The first and last version that the broker supports, by API key.
    versions: HashMap<i16, (i16, i16)>,
    own_versions: OnceLock<OwnVersions>,
    /// `Connection` must stay unwind safe. A panic cannot leave the metadata cache invalid.
    lookout: OnceLock<AssertUnwindSafe<Weak<dyn Lookout>>>,
    state: Arc<State>,
}

/// Whether a request has a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The broker sends a response frame.
    Frame,
    /// The broker sends nothing, as for Produce with acks 0.
    None,
}

/// A request that was started.
#[derive(Debug)]
pub(crate) struct PendingRequest<C> {
    connection: Connection,
    version: i16,
    replied: oneshot::Receiver<Bytes>,
    call: PhantomData<fn() -> C>,
}

impl<C: Call> PendingRequest<C> {
    /// Waits for the response.
    ///
    /// # Errors
    /// As [`Connection::call`].
    pub(crate) async fn response(self, wait_max: Duration) -> Result<C::Response, ClientError> {
        let Self { connection, version, replied, .. } = self;
        let body = connection.0.waited(C::NAME, replied, wait_max).await?;
        connection.0.decoded::<C>(version, body)
    }

    /// Waits until a request without a response has been written to the stream.
    ///
    /// # Errors
    /// The connection was lost first.
    pub(crate) async fn written(self, wait_max: Duration) -> Result<(), ClientError> {
        self.connection.0.waited(C::NAME, self.replied, wait_max).await.map(drop)
    }
}

impl Connection {
    /// Opens a stream with the configured connector and continues with [`Self::open`].
    ///
    /// # Errors
    /// The broker cannot be reached within the connect timeout, or [`Self::open`] fails.
    pub async fn connect(address: &str, config: &ClientConfig) -> Result<Self, ClientError> {
        let opening = timeout(config.connect_timeout, config.connector.connect(address)).await;
        let stream = opening.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let stream =
            stream.map_err(|cause| ClientError::Connect { address: address.to_owned(), cause: cause.to_string() })?;
        Self::open(address, stream, config).await
    }

    /// Sets up a new stream: the TLS handshake if configured, then ApiVersions (KIP-511), then the login if configured.
    ///
    /// # Errors
    /// A step makes no progress for the connect timeout, the peer is not a broker, or a certificate or the login is
    /// rejected.
    pub async fn open(address: &str, stream: Box<dyn Stream>, config: &ClientConfig) -> Result<Self, ClientError> {
        let state = Arc::new(State::new(Arc::new(Progress::new(config.connector.hidden_bytes.clone()))));
        let stream = Box::new(WatchedStream { stream, progress: Arc::clone(&state.progress) });
        let stream = encrypt(address, stream, config, &state).await?;
        let (requests, outgoing) = mpsc::channel(config.in_flight_max.max(1));
        let reading = (config.response_bytes_max, config.connector.pace);
        tasks::spawn(task::run(address.into(), stream, outgoing, reading, Arc::clone(&state)));
        let mut shared = Shared {
            address: address.into(),
            client_id: config.client_id.clone(),
            request_timeout: config.connect_timeout,
            in_flight: Arc::new(Semaphore::new(config.in_flight_max.max(1))),
            requests,
            versions: HashMap::new(),
            own_versions: OnceLock::new(),
            lookout: OnceLock::new(),
            state,
        };
        let own = OptionFuture::from(config.connector.is_for_own_requests.then(|| shared.ask_own_versions()));
        let (versions, _) = tokio::join!(biased; shared.negotiate(), own);
        shared.versions = versions.map_err(|error| match shared.state.closure().cloned() {
            Some(closure) if matches!(error, ClientError::Disconnected { .. }) => setup_error(address, closure),
            _ => error,
        })?;
        if let Some(login) = config.security().login() {
            shared.log_in(login).await?;
        }
        shared.request_timeout = config.request_timeout;
        Ok(Self(Arc::new(shared)))
    }

    /// Sends a request and waits for its response. `build` receives the negotiated version.
    ///
    /// # Errors
    /// There is no common version, the request timed out, the connection was lost, or the response is invalid. Except
    /// in the first case, the broker may have executed the request.
    pub fn call<C: Call>(
        &self,
        build: impl FnOnce(i16) -> C,
    ) -> impl Future<Output = Result<C::Response, ClientError>> {
        self.call_within(self.0.request_timeout, build)
    }

    /// As [`Self::call`], with another timeout, for requests that the broker may hold back.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn call_within<C: Call>(
        &self,
        wait_max: Duration,
        build: impl FnOnce(i16) -> C,
    ) -> Result<C::Response, ClientError> {
        let version = self.version_of::<C>()?;
        let response = self.0.transmit(version, &build(version), wait_max)?;
        self.0.decoded::<C>(version, response.await?)
    }

    /// Like [`Self::call`], with a version that was not negotiated through ApiVersions.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub(crate) async fn call_at<C: Call>(&self, version: i16, request: &C) -> Result<C::Response, ClientError> {
        let body = self.0.transmit(version, request, self.0.request_timeout)?.await?;
        self.0.decoded::<C>(version, body)
    }

    /// Queues a request immediately, after all earlier ones. The returned handle waits for the response, or with
    /// [`Reply::None`] for the write.
    ///
    /// # Errors
    /// There is no common version up to `version_max`, the connection was lost, or too many requests are in flight.
    pub(crate) fn start<C: Call>(
        &self,
        reply: Reply,
        version_max: i16,
        build: impl FnOnce(i16) -> C,
    ) -> Result<PendingRequest<C>, ClientError> {
        let version = self.0.version_up_to::<C>(version_max)?;
        self.start_at(reply, version, &build(version))
    }

    /// Like [`Self::start`], with a version that was not negotiated through ApiVersions.
    ///
    /// # Errors
    /// The connection was lost, or too many requests are in flight.
    pub(crate) fn start_at<C: Call>(
        &self,
        reply: Reply,
        version: i16,
        request: &C,
    ) -> Result<PendingRequest<C>, ClientError> {
        let permit = Arc::clone(&self.0.in_flight).try_acquire_owned();
        let permit = permit.map_err(|_| ClientError::Invalid("too many requests are in flight".to_owned()))?;
        let frame = encode_request(&self.0.client_id, version, request).map_err(ClientError::Invalid)?;
        let replied = self.0.enqueue(frame, reply, permit)?;
        Ok(PendingRequest { connection: self.clone(), version, replied, call: PhantomData })
    }

    /// The newest version of a request that both sides know.
    ///
    /// # Errors
    /// There is none.
    pub fn version_of<C: Call>(&self) -> Result<i16, ClientError> {
        self.0.version_up_to::<C>(C::VERSION_MAX)
    }

    /// Whether the connection is closed, so that further calls fail.
    pub fn is_closed(&self) -> bool {
        self.0.state.closure().is_some()
    }

    /// Whether the pool should open another connection instead. A link that drops everything has lost all connections,
    /// and each would take a timeout to show that.
    pub(crate) fn is_unfit(&self) -> bool {
        self.is_closed() || self.0.state.progress.is_doubtful()
    }

    /// Returns whether an idle connection can be used again. One that cannot is closed, and counts as lost.
    pub(crate) fn check_fitness(&self) -> bool {
        if self.is_unfit() {
            self.0.state.close(Closure::Other("another connection has timed out".to_owned()));
        }
        !self.is_closed()
    }

    /// Returns the end of the current throttle time, if the broker throttles this connection.
    pub(crate) fn throttled_until(&self) -> Option<Instant> {
        self.0.state.throttle.ahead()
    }

    /// Also records this connection's throttle times in `summary`.
    pub(crate) fn report_throttling_to(&self, summary: &Arc<Throttle>) {
        self.0.state.throttle.report_to(summary);
    }

    /// Increments `losses` if this connection fails or the broker closes it.
    pub(crate) fn report_loss_to(&self, losses: &Arc<AtomicU64>) {
        self.0.state.losses.get_or_init(|| Arc::clone(losses));
    }

    /// Lets late requests ask whether their broker is gone.
    pub(crate) fn consult(&self, lookout: &Weak<dyn Lookout>) {
        self.0.lookout.get_or_init(|| AssertUnwindSafe(lookout.clone()));
    }

    /// Returns the time from which the broker's silence counts.
    pub(crate) fn heard(&self) -> Instant {
        self.0.heard()
    }

    /// Accepts the empty frames with which a broker shows that a request is still arriving.
    pub(crate) fn expect_progress_notices(&self) {
        self.0.state.progress.expect_notices();
    }

    /// Returns the cell for the versions of Tidemark's own requests, which `mirror_link` asks for once per connection.
    pub(crate) fn own_versions(&self) -> &OnceLock<OwnVersions> {
        &self.0.own_versions
    }

    /// Closes the connection at once. Requests that are queued are not written.
    pub(crate) fn close(&self) {
        self.0.state.release();
    }

    /// The broker's `host:port`.
    pub fn address(&self) -> &str {
        &self.0.address
    }
}

impl Shared {
    fn version_up_to<C: Call>(&self, version_max: i16) -> Result<i16, ClientError> {
        let (theirs_min, theirs_max) = self.versions.get(&C::KEY).copied().unwrap_or((0, -1));
        let version = theirs_max.min(version_max);
        if version >= theirs_min.max(C::VERSIONS.min) {
            Ok(version)
        } else {
            Err(ClientError::UnsupportedVersion { address: self.address.to_string(), api: C::NAME })
        }
    }

    async fn log_in(&self, login: &Login) -> Result<(), ClientError> {
        let mut session = Session {
            login: login.clone(),
            address: self.address.to_string(),
            client_id: self.client_id.clone(),
            version: self.version_up_to::<SaslAuthenticateRequest>(SaslAuthenticateRequest::VERSION_MAX)?,
            renew_at: None,
        };
        session.log_in(&mut &*self).await?;
        *self.state.new_session.lock() = Some(session);
        Ok(())
    }

    async fn negotiate(&self) -> Result<HashMap<i16, (i16, i16)>, ClientError> {
        let mut version = ApiVersionsRequest::VERSION_MAX;
        loop {
            let request = ApiVersionsRequest::default()
                .with_client_software_name(StrBytes::from_static_str(env!("CARGO_PKG_NAME")))
                .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
            let body = self.transmit(version, &request, self.request_timeout)?.await?;
            // A broker that does not support the version responds in version 0 with this code.
            let refused = body.starts_with(&KafkaError::UNSUPPORTED_VERSION.to_be_bytes());
            let response: ApiVersionsResponse =
                self.decoded::<ApiVersionsRequest>(if refused { 0 } else { version }, body)?;
            let known = response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
            let known: HashMap<i16, (i16, i16)> = known.collect();
            if refused && version > 0 {
                let theirs = known.get(&API_VERSIONS).map_or(0, |(_, max)| *max);
                version = theirs.clamp(ApiVersionsRequest::VERSIONS.min, version - 1);
                continue;
            }
            return match KafkaError::from_code(response.error_code) {
                Some(error) => Err(ClientError::kafka(Subject::Named(format!("broker {}", self.address)), error)),
                None => Ok(known),
            };
        }
    }

    /// Uses the first version of DescribeCluster, which every release serves. After a failure, the first own request asks again.
    async fn ask_own_versions(&self) -> Option<()> {
        let body = self.transmit(0, &own_versions::request(0), self.request_timeout).ok()?.await.ok()?;
        let response = self.decoded::<DescribeClusterRequest>(0, body).ok()?;
        self.own_versions.set(own_versions::listed_in(&response)).ok()
    }

    fn decoded<C: Call>(&self, version: i16, body: Bytes) -> Result<C::Response, ClientError> {
        let response = decode_answer::<C>(version, body).map_err(|error| {
            let cause = error.to_string();
            self.state.close(Closure::Other(cause.clone()));
            ClientError::Malformed { address: self.address.to_string(), api: C::NAME, cause }
        })?;
        self.state.throttle.extend(C::throttle_time_ms(version, &response));
        Ok(response)
    }

    fn transmit<C: Call>(
        &self,
        version: i16,
        request: &C,
        wait_max: Duration,
    ) -> Result<impl Future<Output = Result<Bytes, ClientError>> + use<'_, C>, ClientError> {
        let frame = encode_request(&self.client_id, version, request).map_err(ClientError::Invalid)?;
        Ok(self.transmit_frame(C::NAME, frame, wait_max))
    }

    async fn transmit_frame(
        &self,
        api: &'static str,
        frame: BytesMut,
        wait_max: Duration,
    ) -> Result<Bytes, ClientError> {
        let exchange = async {
            let permit = Arc::clone(&self.in_flight).acquire_owned().await.map_err(|_| self.lost())?;
            let replied = self.enqueue(frame, Reply::Frame, permit)?;
            replied.await.map_err(|_| self.lost())
        };
        let body = self.within(wait_max, std::pin::pin!(exchange)).await;
        body.unwrap_or_else(|| Err(self.late(api, wait_max)))
    }

    /// The queue has one slot per permit, so it is never full.
    fn enqueue(
        &self,
        frame: BytesMut,
        reply: Reply,
        permit: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let (response, replied) = oneshot::channel();
        let caller = Caller { response, permit: Some(permit) };
        self.requests.try_send(OutgoingRequest { frame, reply, caller }).map_err(|_| self.lost())?;
        Ok(replied)
    }

    async fn waited(
        &self,
        api: &'static str,
        replied: oneshot::Receiver<Bytes>,
        wait_max: Duration,
    ) -> Result<Bytes, ClientError> {
        match self.within(wait_max, replied).await {
            Some(body) => body.map_err(|_| self.lost()),
            None => Err(self.late(api, wait_max)),
        }
    }

    /// Waits for `reply`, or returns `None` after `wait_max` without progress.
    async fn within<T>(&self, wait_max: Duration, reply: impl Future<Output = T>) -> Option<T> {
        let mut waiting = std::pin::pin!(self.state.progress.within(wait_max, &self.state.throttle, reply));
        if let Some(lookout) = self.lookout.get() {
            let hold = wait_max.saturating_sub(self.request_timeout);
            tokio::select! {
                biased;
                reply = &mut waiting => return reply,
                () = Box::pin(lookout::until_gone(lookout, &self.address, hold, || self.heard())) => {}
            }
            self.state.close(Closure::Other(lookout::FENCED.to_owned()));
        }
        waiting.await
    }

    fn heard(&self) -> Instant {
        let (moved, allowance) = self.state.progress.last();
        crate::retry::later(moved, allowance).max(self.state.throttle.last().unwrap_or(moved))
    }

    /// Closes the connection after a timeout. Responses arrive in order, so all later ones would be late too.
    fn late(&self, api: &'static str, after: Duration) -> ClientError {
        self.state.progress.give_up();
        self.state.close(Closure::Other(format!("no response to {api} in {after:?}")));
        ClientError::Timeout { address: self.address.to_string(), api, after }
    }

    fn lost(&self) -> ClientError {
        ClientError::Disconnected { address: self.address.to_string(), cause: self.state.cause().to_owned() }
    }
}

impl Transport for &Shared {
    async fn round_trip(&mut self, frame: BytesMut) -> Result<Bytes, ClientError> {
        self.transmit_frame("the SASL login", frame, self.request_timeout).await
    }
}

/// Runs the TLS handshake if the client is configured for TLS.
async fn encrypt(
    address: &str,
    stream: Box<dyn Stream>,
    config: &ClientConfig,
    state: &State,
) -> Result<Box<dyn Stream>, ClientError> {
    let Some(tls) = &config.security().tls else { return Ok(stream) };
    let after = config.connect_timeout;
    match state.progress.within(after, &state.throttle, tls.encrypt(address, stream)).await {
        Some(result) => result.map_err(|error| setup_error(address, error.into())),
        None => Err(ClientError::Timeout { address: address.to_owned(), api: "the TLS handshake", after }),
    }
}

/// Builds the error for a connection that closed before its first response. Only network failures are retried.
fn setup_error(address: &str, closure: Closure) -> ClientError {
    let address = address.to_owned();
    match closure {
        Closure::NotKafka(cause) => ClientError::Malformed { address, api: ApiVersionsRequest::NAME, cause },
        Closure::Tls(cause) => ClientError::Invalid(format!("TLS with {address} failed: {cause}")),
        Closure::Other(cause) => ClientError::Disconnected { address, cause },
    }
}

#[cfg(test)]
mod tests;
