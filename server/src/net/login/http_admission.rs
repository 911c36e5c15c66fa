//! Admits an HTTP caller only if a listener for Kafka clients would admit it, or a setting of the HTTP port says so.
//!
//! Otherwise the HTTP port would be a way around the listeners. Where one listener requires a certificate and a
//! password, and another a token, a caller needs either the first two or the token.

use std::{net::IpAddr, sync::Arc};

use super::{
    authenticator::{Authenticator, LoginConfig},
    tls_acceptor::TlsAcceptor,
    token_verifier::TokenVerifier,
};
use crate::{
    api::BrokerServices,
    auth::{Accounts, Certificate, Login, LoginError, Principal, audit, sasl::Mechanism},
    net::ListenerSecurity,
    os::{network::Stream, random::Random},
};

/// One way to be admitted: what a listener requires, or what the HTTP port's own settings allow.
#[derive(Debug, Clone, Default)]
pub struct Requirements {
    /// Whether only this machine can reach the listener.
    pub is_loopback: bool,
    /// Whether these are the HTTP port's own settings, which admit nobody without credentials.
    pub is_own: bool,
    /// The truststore and the mapping rules, if clients are asked for a certificate.
    pub tls: Option<TlsAcceptor>,
    /// Whether a client without an accepted certificate is refused.
    pub needs_certificate: bool,
    /// The mechanisms. If there are any, a listener requires a login.
    pub mechanisms: Vec<Mechanism>,
    /// The accounts of PLAIN.
    pub accounts: Accounts,
    /// The verifier of OAUTHBEARER.
    pub tokens: Option<Arc<TokenVerifier>>,
}

impl Requirements {
    /// Returns the requirements of a listener.
    pub fn of(security: &ListenerSecurity, address: IpAddr) -> Self {
        let tls = security.tls.clone().filter(|tls| tls.context.asks_for_client_certificate());
        Self {
            is_loopback: address.is_loopback(),
            is_own: false,
            needs_certificate: tls.as_ref().is_some_and(|tls| tls.context.requires_client_certificate()),
            tls,
            mechanisms: security.mechanisms.iter().map(|(mechanism, _)| *mechanism).collect(),
            accounts: security.logins.accounts.clone(),
            tokens: security.logins.tokens.clone(),
        }
    }

    fn needs_login(&self) -> bool {
        !self.is_own && !self.mechanisms.is_empty()
    }
}

/// The client certificate of one connection, as each of the [`Requirements`] sees it. The default is no certificate.
#[derive(Debug, Clone, Default)]
pub struct ClientCertificate(Vec<Option<Login>>);

/// Decides who may use the HTTP port, and as which principal.
#[derive(Debug)]
pub struct HttpAdmission {
    ways: Vec<Requirements>,
    broker: Arc<BrokerServices>,
    /// Checks the passwords of SCRAM users, and audits and delays all failures.
    users: Authenticator,
    /// What the audit log calls a password and a token.
    mechanisms: [&'static str; 2],
}

impl HttpAdmission {
    /// Creates the rules. `http` has the delay of a failed login.
    pub fn new(ways: Vec<Requirements>, http: &LoginConfig, broker: Arc<BrokerServices>, random: Random) -> Self {
        let config = LoginConfig { failure_delay: http.failure_delay, ..LoginConfig::default() };
        Self {
            ways,
            users: Authenticator::new(config, broker.clone(), random),
            broker,
            mechanisms: ["HTTP Basic", "HTTP Bearer"],
        }
    }

    /// Makes the audit log name MQTT instead of HTTP.
    #[must_use]
    pub fn for_mqtt(self) -> Self {
        Self { mechanisms: ["MQTT password", "MQTT token"], ..self }
    }

    /// Gives a password and a token other names in the audit log.
    pub(crate) fn named(self, mechanisms: [&'static str; 2]) -> Self {
        Self { mechanisms, ..self }
    }

    /// Checks the certificate of a connection, if it has one, against each truststore and its mapping rules.
    pub fn certificate(&self, stream: &Stream, address: IpAddr) -> Option<ClientCertificate> {
        let stream = stream.tls()?;
        let (certificate, now_ms) = (Certificate::parse(stream.peer_certificate()?)?, self.broker.clock.wall_ms());
        let login = |way: &Requirements| {
            let tls = way.tls.as_ref().filter(|tls| tls.context.verify_client(stream, now_ms).is_ok())?;
            tls.login(Some(&certificate)).ok()
        };
        let logins: Vec<_> = self.ways.iter().map(login).collect();
        if logins.iter().all(Option::is_none) {
            let reason = "no listener trusts the certificate and has a mapping rule for it";
            audit::login_failed(Some(&certificate.subject), address, "TLS", &reason);
        }
        Some(ClientCertificate(logins))
    }

    /// Returns the ways that are open to a caller as far as its address and its certificate go.
    fn reachable<'a>(
        &'a self,
        certificate: &'a ClientCertificate,
        address: IpAddr,
    ) -> impl Iterator<Item = (&'a Requirements, Option<&'a Login>)> + Clone {
        // If all listeners are on loopback, the operator has opened the HTTP port to other machines in their place.
        let is_near = address.is_loopback() || self.ways.iter().all(|way| way.is_loopback || way.is_own);
        let logins = (0..).map(|place| certificate.0.get(place).and_then(Option::as_ref));
        let all = self.ways.iter().zip(logins);
        all.filter(move |(way, login)| (is_near || !way.is_loopback) && (login.is_some() || !way.needs_certificate))
    }

    /// Admits a caller without an `Authorization` header. `login_required` is `tidemark.http.login.required`, or `None`
    /// for `auto`.
    pub fn without_login(
        &self,
        certificate: &ClientCertificate,
        address: IpAddr,
        login_required: Option<bool>,
    ) -> Option<Login> {
        let mut ways = self.reachable(certificate, address).filter(|(way, _)| !way.needs_login());
        let by_certificate = ways.clone().find_map(|(_, login)| login.cloned());
        let is_open = login_required.map_or_else(|| ways.any(|(way, _)| !way.is_own), |required| !required);
        by_certificate.or_else(|| is_open.then(|| Login { principal: Principal::anonymous(), expires_ms: None }))
    }

    /// Checks HTTP Basic credentials. Correct passwords are cached, so this can be called for every request.
    ///
    /// # Errors
    /// The credentials are wrong, or no listener would admit them. The error is audited and returned after a delay.
    pub async fn password(
        &self,
        (user, password): (&str, &str),
        certificate: &ClientCertificate,
        address: IpAddr,
    ) -> Result<Login, LoginError> {
        let image = self.broker.controller.image();
        let has_credential = |mechanism: &Mechanism| match mechanism {
            Mechanism::Plain => true,
            Mechanism::Scram(scram) => image.scram_credential(user, *scram).is_some(),
            Mechanism::OAuthBearer => false,
        };
        // Without a SASL listener, users with passwords exist only for HTTP.
        let only_for_http = !self.ways.iter().any(Requirements::needs_login);
        let (mut as_account, mut as_user) = (None, None);
        for (way, login) in self.reachable(certificate, address) {
            let login = login.filter(|_| way.needs_certificate);
            if way.accounts.get(user).is_some_and(|expected| *expected == password.into()) {
                as_account = as_account.or(Some(login));
            }
            if way.mechanisms.iter().any(has_credential) || (only_for_http && !way.is_own) {
                as_user = as_user.or(Some(login));
            }
        }
        let result = match as_account {
            Some(certified) => Login::new(user, None).map(|login| until_expiry(login, certified)),
            None => self
                .users
                .verify_password(user, password)
                .await
                .and_then(|login| as_user.map(|certified| until_expiry(login, certified)).ok_or(NOT_ADMITTED)),
        };
        self.audited(result, Some(user), address, self.mechanisms[0]).await
    }

    /// Checks an HTTP bearer token.
    ///
    /// # Errors
    /// The token is not acceptable, or no listener would admit it. The error is audited and returned after a delay.
    pub async fn bearer(
        &self,
        token: &str,
        certificate: &ClientCertificate,
        address: IpAddr,
    ) -> Result<Login, LoginError> {
        let mut result = Err(NOT_ADMITTED);
        let ways: Vec<_> = self.reachable(certificate, address).collect();
        for (way, certified) in ways {
            let Some(verifier) = way.tokens.as_ref().filter(|_| result.is_err()) else { continue };
            let certified = certified.filter(|_| way.needs_certificate);
            result = verifier.verify(token, &self.broker.clock).await.map(|login| until_expiry(login, certified));
        }
        self.audited(result, None, address, self.mechanisms[1]).await
    }

    async fn audited(
        &self,
        result: Result<Login, LoginError>,
        user: Option<&str>,
        address: IpAddr,
        mechanism: &str,
    ) -> Result<Login, LoginError> {
        let result = result.and_then(|login| self.users.check_standing(login));
        if let Err(error) = &result {
            self.users.reject(user, address, mechanism, error).await;
        }
        result
    }
}

const NOT_ADMITTED: LoginError =
    LoginError::Invalid("no listener offers this kind of login to a caller with this address and certificate");

/// Ends a login no later than the certificate that it depends on.
fn until_expiry(login: Login, certified: Option<&Login>) -> Login {
    let expires_ms = login.expires_ms.into_iter().chain(certified.and_then(|own| own.expires_ms)).min();
    Login { expires_ms, ..login }
}
