//! A listener as its connections see it: its name, its advertised address and the authentication that it requires.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::Instant;

use super::{
    Net,
    close::Close,
    frame::FrameReader,
    login::{Authenticator, LoginConfig, SaslExchange, Session, TlsAcceptor},
};
use crate::{
    api::{BrokerServices, ConnectionInfo},
    auth::{Principal, audit, sasl::Mechanism},
    metadata::ListenerEndpoint,
    os::{clock::Clock, network::Stream, random::Random},
};

/// Longer sessions are shortened to this, because some clients keep the lifetime in a 32-bit millisecond timer.
const SASL_LIFETIME_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// The security settings of a listener. The default is a plaintext listener without authentication.
#[derive(Debug, Clone, Default)]
pub struct ListenerSecurity {
    /// The TLS configuration, if the listener is encrypted.
    pub tls: Option<TlsAcceptor>,
    /// The enabled SASL mechanisms, each with its `connections.max.reauth.ms`. Empty if the listener has no SASL.
    pub mechanisms: Vec<(Mechanism, Option<Duration>)>,
    /// `connections.max.reauth.ms` as the time between two verifications of a client certificate.
    pub certificate_session_max: Option<Duration>,
    /// The sources of users.
    pub logins: LoginConfig,
    /// The listener's own `max.connection.creation.rate`, which applies in addition to the broker's.
    pub connections_per_s: Option<u32>,
    /// The listener's own `max.connections`, which applies in addition to the broker's.
    pub connections_max: Option<u32>,
}

impl ListenerSecurity {
    /// Returns whether the listener has neither TLS nor SASL.
    pub fn is_plaintext(&self) -> bool {
        self.tls.is_none() && self.mechanisms.is_empty()
    }
}

/// The state that the connections of one listener share.
#[derive(Debug)]
pub struct ClientEndpoint {
    name: Arc<str>,
    host: Arc<str>,
    port: u16,
    pub(super) security: ListenerSecurity,
    pub(super) authenticator: Authenticator,
    clock: Clock,
}

/// A connection that is ready for requests.
pub(super) struct Channel {
    pub info: ConnectionInfo,
    pub stream: Stream,
    /// Holds any bytes that the client sent right after its login.
    pub reader: FrameReader,
    pub session: Session,
    /// It resolves when the user's login has ended, and holds the connection's place in the part of the user's tenant.
    pub ended: Option<BoxFuture<'static, &'static str>>,
}

impl Channel {
    pub fn new(info: ConnectionInfo, stream: Stream) -> Self {
        Self { info, stream, reader: FrameReader::new(), session: Session::default(), ended: None }
    }
}

impl ClientEndpoint {
    /// Creates the endpoint of a listener with this name and advertised address.
    pub fn new(
        advertised: &ListenerEndpoint,
        security: ListenerSecurity,
        broker: &Arc<BrokerServices>,
        random: Random,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: advertised.name.as_str().into(),
            host: advertised.host.as_str().into(),
            port: advertised.port,
            authenticator: Authenticator::new(security.logins.clone(), broker.clone(), random),
            security,
            clock: broker.clock.clone(),
        })
    }

    /// Returns the listener's own value of a limit: the one that was set at run time, or else the one from the file.
    pub(super) fn limit(&self, net: &Net, key: &str, from_file: Option<u32>) -> Option<u32> {
        net.dispatcher.changed_setting(&format!("listener.name.{}.{key}", self.name.to_lowercase())).or(from_file)
    }

    pub(super) fn connection_info(&self, peer: IpAddr) -> ConnectionInfo {
        let mut info = ConnectionInfo::new(self.host.clone(), self.port, peer);
        info.listener = Some(self.name.clone());
        info.is_encrypted = self.security.tls.is_some();
        info
    }

    /// Runs the TLS handshake and the SASL exchange, as far as the listener has them. A SASL login takes precedence
    /// over the certificate. The caller limits the duration.
    pub(super) async fn authenticate(&self, net: &Net, stream: Stream, peer: IpAddr) -> Result<Channel, Close> {
        let watch = self.authenticator.broker.watch_login();
        let (stream, certificate) = match (&self.security.tls, stream) {
            (None, stream) => (stream, None),
            (Some(tls), Stream::Tcp(socket)) => tls.accept(socket).await.map_err(Close::TlsHandshake)?,
            (Some(_), _) => return Err(Close::Authentication),
        };
        let mut channel = Channel::new(self.connection_info(peer), stream);
        let mut principal = Principal::anonymous();
        if let Some(login) = certificate {
            channel.session.certificate_expires_ms = login.expires_ms;
            self.schedule_certificate_check(&mut channel.session);
            principal = login.principal;
        }
        if !self.security.mechanisms.is_empty() {
            let info = Arc::new(self.connection_info(peer));
            let exchange = SaslExchange::new(net, self, &info, &mut channel.stream, &mut channel.reader);
            principal = exchange.authenticate(&mut channel.session).await?;
        }
        let mut ended = watch.until_ended(&principal);
        if let Some(tenant) = self.authenticator.broker.tenant_of(principal.name()) {
            // This connection already counts as open.
            let free = (net.limits(peer).await.all + 1).saturating_sub(net.quota.open());
            let place = net.tenants.take(tenant.clone(), 1, free).ok_or(Close::TenantsPart(tenant))?;
            ended = ended.map(|ended| ended.inspect(move |_| drop(place)).boxed());
        }
        Ok(Channel { info: channel.info.with_principal(principal), ended, ..channel })
    }

    /// Verifies the client's certificate again and returns whether the connection may continue. Forcing a reconnect
    /// instead would lose a request, which some clients do not retry.
    pub(super) fn reverify_certificate(&self, stream: &Stream, info: &ConnectionInfo, session: &mut Session) -> bool {
        let (Some(tls), Some(stream)) = (&self.security.tls, stream.tls()) else { return false };
        if let Err(error) = tls.context.verify_client(stream, self.clock.wall_ms()) {
            audit::login_failed(Some(info.principal.name()), info.peer, "TLS", &error);
            return false;
        }
        self.schedule_certificate_check(session);
        true
    }

    fn schedule_certificate_check(&self, session: &mut Session) {
        let lifetime = self.session_lifetime(session.certificate_expires_ms, None);
        session.certificate_deadline = lifetime.map(|lifetime| Instant::now() + lifetime);
    }

    /// Returns how long a login by a SASL mechanism, or else by a certificate, stays valid. `None` means for ever.
    pub(super) fn session_lifetime(&self, expires_ms: Option<i64>, mechanism: Option<Mechanism>) -> Option<Duration> {
        // The protocol uses 0 for an unlimited session, so at least one millisecond remains.
        let remaining_ms = expires_ms.map(|ms| ms.saturating_sub(self.clock.wall_ms()).max(1).unsigned_abs());
        let remaining = remaining_ms.map(Duration::from_millis).into_iter();
        match self.security.mechanisms.iter().find(|(enabled, _)| Some(*enabled) == mechanism) {
            Some((_, max)) => remaining.chain(*max).min().map(|lifetime| lifetime.min(SASL_LIFETIME_MAX)),
            None => remaining.chain(self.security.certificate_session_max).min(),
        }
    }
}
