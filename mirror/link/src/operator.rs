//! Manages edges and reaches their services from outside, through the Kafka port of a broker and with its logins.

use std::{collections::BTreeMap, io, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_client::{
    Client, ClientConfig, ClientError, Connector,
    wire::edge::{OpenStreamRequest, TO_ALTER, TO_DESCRIBE, TO_SERVICE},
};
use tokio::time::Instant;

use crate::{
    config::KAFKA,
    error::{ErrorKind, LinkError, Result, refused, within},
    host::Wire,
    message::{BYTES_MAX, Change, Invitation, Opened, QUERY, Request, ServiceRequest, ask, encode, receive},
    mux,
    overview::Overview,
    packed::packed,
    port::ServicePort,
    settings::{Labels, SettingsPlan, SettingsRequest, StoredDocument, Version},
    site::STEP_MAX,
    site_log::{self, SiteLog},
};

const OVERVIEW_BYTES_MAX: usize = 256 << 20;
/// The broker's own steps have shorter limits and better messages.
const REPLY_MAX: Duration = Duration::from_secs(90);
/// A failure before this time is not the end of one of those steps.
const EARLY: Duration = Duration::from_secs(5);

/// A client of the link. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Operator(pub Client);

fn explained(error: ClientError) -> LinkError {
    let kind = match error.kafka_error().map(|own| own.name) {
        Some("CLUSTER_AUTHORIZATION_FAILED") => ErrorKind::Denied,
        Some("LISTENER_NOT_FOUND") => ErrorKind::NoLink,
        None if matches!(error, ClientError::UnsupportedVersion { .. }) => ErrorKind::NoLink,
        _ => return error.into(),
    };
    LinkError { kind, ..error.into() }
}

impl Operator {
    async fn ask(&self, purpose: i8, service: String, request: Request) -> Result<Opened> {
        let wire = self.0.admin().open_stream(&OpenStreamRequest { purpose, service }).await.map_err(explained)?;
        within(REPLY_MAX, "the broker", ask(mux::single(wire), encode(&request))).await
    }

    async fn overview<T: serde::de::DeserializeOwned>(&self, purpose: i8, request: Request) -> Result<T> {
        receive(&mut self.ask(purpose, String::new(), request).await?.wire, OVERVIEW_BYTES_MAX).await
    }

    /// Asks again after an early failure, because a broker that becomes impaired ends the streams that wait for it.
    async fn read<T: serde::de::DeserializeOwned>(&self, request: impl Fn() -> Request) -> Result<T> {
        let begun = Instant::now();
        match self.overview(TO_DESCRIBE, request()).await {
            Err(error) if error.kind == ErrorKind::Temporary && begun.elapsed() < EARLY => {}
            done => return done,
        }
        // The metadata tells the client which broker is impaired.
        self.0.admin().describe_cluster().await?;
        self.overview(TO_DESCRIBE, request()).await
    }

    fn open(&self, request: ServiceRequest) -> BoxFuture<'_, Result<Opened>> {
        Box::pin(self.ask(TO_SERVICE, request.service.clone(), Request::Service(request)))
    }

    /// Describes one edge, or all.
    ///
    /// # Errors
    /// There is no such edge, the permission is missing, or the cluster has no link.
    pub async fn describe(&self, edge: Option<String>) -> Result<Overview> {
        self.read(|| Request::Describe(edge.clone())).await
    }

    /// Commits a change, waits until the running brokers have applied it, and describes the edges that it concerns.
    ///
    /// # Errors
    /// The change is refused. After a temporary error it may still have been made.
    pub async fn change(&self, change: Change) -> Result<Overview> {
        self.overview(TO_ALTER, Request::Change(change)).await
    }

    /// Sets labels of an edge. An empty value removes one.
    ///
    /// # Errors
    /// As [`Self::change`]. Documents that would disagree for the edge are a reason to refuse it.
    pub async fn label(&self, edge: String, changes: Labels) -> Result<Overview> {
        self.overview(TO_ALTER, Request::Label(edge, changes)).await
    }

    /// Plans a change of a document, and makes it if the request says so. [`Overview::sites`] shows its progress.
    ///
    /// # Errors
    /// As [`Self::label`].
    pub async fn change_settings(&self, request: SettingsRequest) -> Result<SettingsPlan> {
        let request = Request::Settings(request);
        if encode(&request).len() > BYTES_MAX {
            return Err(refused("a document has at most 64 KiB with its .proto files; split it into several"));
        }
        self.overview(TO_ALTER, request).await
    }

    /// Returns the documents by their names.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub async fn documents(&self) -> Result<BTreeMap<String, StoredDocument>> {
        self.read(|| Request::Documents).await
    }

    /// Returns the versions of a document, the newest last.
    #[doc(hidden)]
    pub async fn history(&self, document: &str) -> Result<Vec<Version>> {
        self.read(|| Request::History(document.to_owned())).await
    }

    /// Returns the names for which an edge gets a certificate, after it has replaced them with `new`.
    #[doc(hidden)]
    pub async fn hosts(&self, edge: &str, new: Option<Vec<String>>) -> Result<Vec<String>> {
        self.overview(if new.is_some() { TO_ALTER } else { TO_DESCRIBE }, Request::Hosts(edge.to_owned(), new)).await
    }

    /// Returns the CA of the sites' certificates as PEM.
    #[doc(hidden)]
    pub async fn authority(&self) -> Result<String> {
        self.read(|| Request::Authority).await
    }

    /// Returns the end of a managed edge's log.
    #[doc(hidden)]
    pub async fn log(&self, edge: &str, lines: usize) -> Result<SiteLog> {
        let mut opened = self.ask(TO_ALTER, String::new(), Request::Log(edge.to_owned(), lines)).await?;
        within(REPLY_MAX, "the edge", receive(&mut opened.wire, site_log::BYTES_MAX)).await.map(SiteLog::printable)
    }

    /// Opens a stream to [`Host::open_query`](crate::Host::open_query) at an edge.
    ///
    /// # Errors
    /// As [`Self::check`] for the edge's service `kafka`.
    pub async fn open_query(&self, edge: &str) -> Result<Wire> {
        let request = ServiceRequest {
            service: format!("{edge}/{KAFKA}"),
            broker_address: QUERY.to_owned(),
            ..Default::default()
        };
        Ok(packed(self.open(request).await?.wire))
    }

    /// Admits the key with a fingerprint from [`Overview::knocks`] as an edge. The invitation's validity has no effect.
    ///
    /// # Errors
    /// As [`Self::change`].
    pub async fn admit(&self, invitation: Invitation, fingerprint: String) -> Result<Overview> {
        self.overview(TO_ALTER, Request::Admit(invitation, fingerprint)).await
    }

    /// Returns the settings of a client that can show and resume the copies which have gone down to an edge. The edge need not
    /// expose its log.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn client_config_for_copies(&self, edge: &str) -> Result<ClientConfig> {
        let request = ServiceRequest { service: format!("{edge}/{KAFKA}"), is_for_copies: true, ..Default::default() };
        self.open(ServiceRequest { is_check: true, ..request.clone() }).await?;
        Ok(self.client_config_by(request))
    }

    /// Checks that a site offers a service now, without connecting to the service.
    ///
    /// # Errors
    /// The service is unknown or forbidden. The error is temporary if its site is offline.
    pub async fn check(&self, service: &str) -> Result<()> {
        self.open(ServiceRequest { service: service.to_owned(), is_check: true, ..Default::default() }).await.map(drop)
    }

    /// Serves a port until the future is dropped. `report` gets the reasons why connections are refused.
    pub fn forward<'a>(&'a self, port: ServicePort, report: &'a (dyn Fn(&LinkError) + Sync)) -> BoxFuture<'a, ()> {
        Box::pin(async move { port.serve(&|request, _| self.open(request), report).await })
    }

    /// Returns the settings of a client of the service `SITE/kafka`.
    pub fn client_config(&self, service: &str) -> ClientConfig {
        self.client_config_by(ServiceRequest { service: service.to_owned(), ..Default::default() })
    }

    fn client_config_by(&self, request: ServiceRequest) -> ClientConfig {
        let (operator, service) = (self.clone(), request.service.clone());
        let connector = Connector::new(move |address| {
            let broker_address = if address == request.service { String::new() } else { address };
            let (operator, request) = (operator.clone(), ServiceRequest { broker_address, ..request.clone() });
            async move { operator.open(request).await.map(|opened| opened.wire).map_err(io::Error::other) }
        });
        ClientConfig { connector, connect_timeout: STEP_MAX, ..ClientConfig::new([service]) }
    }
}
