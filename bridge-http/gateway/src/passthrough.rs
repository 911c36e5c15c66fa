//! The logins of a gateway that runs without a broker: it logs in to the cluster with each caller's own credential.

use std::{collections::BTreeMap, io, net::IpAddr, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures_util::future::BoxFuture;
use ring::{hmac, rand::SystemRandom};
use tidemark_client::{Client, ClientConfig, ClientError, Login, wire::scram::Mechanism};
use tidemark_server_gateway::Pending;
use tidemark_system::Mutex;
use tidemark_tls::Jwt;
use tokio::time::Instant;

use crate::{Caller, Credential, Identity, LoginFailure, Logins, Unverified};

/// The cluster checks a credential again after this time, so a changed password or a deleted user stops working.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
const VERIFIED_MAX: usize = 10_000;
/// At most one failed login is logged in this time. The cluster has the complete record.
const AUDIT_INTERVAL: Duration = Duration::from_millis(500);
/// UNSUPPORTED_SASL_MECHANISM and SASL_AUTHENTICATION_FAILED.
const REJECTIONS: [i16; 2] = [33, 58];

/// Passes a password on as SCRAM or PLAIN, and a token as OAUTHBEARER.
pub struct PassthroughLogins {
    config: ClientConfig,
    allows_anonymous: bool,
    /// Credentials are looked up by a keyed digest, so the time of a lookup reveals nothing about them.
    digest_key: hmac::Key,
    state: Mutex<State>,
    verifying: Pending<Result<(), ClientError>>,
}

#[derive(Default)]
struct State {
    verified_at: BTreeMap<Vec<u8>, Instant>,
    audited_at: Option<Instant>,
}

impl PassthroughLogins {
    /// `config` has the gateway's own login, whose mechanism is also used for the callers' passwords. If
    /// `allows_anonymous` is set, requests without a credential use that login.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn new(config: ClientConfig, allows_anonymous: bool) -> io::Result<Self> {
        let digest_key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        let digest_key = digest_key.map_err(|_| io::Error::other("the system provides no random numbers"))?;
        Ok(Self { config, allows_anonymous, digest_key, state: Mutex::default(), verifying: Pending::default() })
    }

    fn digest(&self, fields: &[&str]) -> Vec<u8> {
        hmac::sign(&self.digest_key, fields.join("\0").as_bytes()).as_ref().to_vec()
    }

    fn password_login(&self, user: String, password: String) -> Login {
        match self.config.security().login().map(Login::mechanism) {
            Some("PLAIN") => Login::plain(user, password),
            name => Login::scram(name.and_then(Mechanism::from_name).unwrap_or(Mechanism::Sha512), user, password),
        }
    }

    /// Logs in to the cluster, unless the same credential has recently succeeded.
    async fn verify(&self, digest: &[u8], config: &ClientConfig) -> Result<(), LoginFailure> {
        let is_recent = |at: &Instant| at.elapsed() < RECHECK_INTERVAL;
        if self.state.lock().verified_at.get(digest).is_some_and(is_recent) {
            return Ok(());
        }
        let log_in = async { Client::connect_once(config.clone()).await.map(drop) };
        Box::pin(self.verifying.join(digest, log_in)).await.map_err(|error| match error.kafka_error() {
            Some(error) if REJECTIONS.contains(&error.code) => LoginFailure::Rejected,
            _ => LoginFailure::Unavailable(error),
        })?;
        let verified_at = &mut self.state.lock().verified_at;
        verified_at.retain(|_, at| is_recent(at));
        if verified_at.len() < VERIFIED_MAX {
            verified_at.insert(digest.to_vec(), Instant::now());
        }
        Ok(())
    }

    /// Logs the address of the client, which the cluster does not see.
    fn audit(&self, identity: &Identity, address: IpAddr) {
        let mut state = self.state.lock();
        if state.audited_at.is_none_or(|at| at.elapsed() >= AUDIT_INTERVAL) {
            state.audited_at = Some(Instant::now());
            let principal: String = identity.principal.chars().take(200).collect();
            tracing::warn!(target: "audit", principal, %address, "the cluster rejected an HTTP login");
        }
    }
}

#[deny(clippy::missing_trait_methods)]
impl Logins for PassthroughLogins {
    fn checks_credentials(&self) -> bool {
        true
    }

    fn log_in(&self, credential: Credential, address: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>> {
        Box::pin(async move {
            let (identity, session_key, login) = match credential {
                Credential::Password { user, password } => {
                    let identity = Identity { principal: format!("User:{user}").into(), expires_ms: None };
                    (identity, self.digest(&[&user, &password]), self.password_login(user, password))
                }
                Credential::Token(token) => {
                    let digest = self.digest(&[&token]);
                    (token_identity(&token, &digest), digest, Login::token(token))
                }
                Credential::None | Credential::Connection(_) if self.allows_anonymous => return Ok(None),
                Credential::None | Credential::Connection(_) => return Err(LoginFailure::Rejected),
            };
            let config = self.config.clone().with_login(login);
            let verified = self.verify(&session_key, &config).await;
            if matches!(verified, Err(LoginFailure::Rejected)) {
                self.audit(&identity, address);
            }
            verified?;
            Ok(Some(Caller { identity, session_key, client_config: Box::new(|| config) }))
        })
    }

    fn unverified(&self) -> Option<&Unverified> {
        None
    }
}

/// Returns the identity that a token claims. It counts only after the cluster has accepted the token.
///
/// The gateway does not know which claim the cluster takes as the user name, so a token never shares its identity with a
/// password. A renewed JWT keeps the identity, and an opaque token is an identity of its own.
fn token_identity(token: &str, digest: &[u8]) -> Identity {
    let token = Jwt::parse(token, usize::MAX);
    let principal = match token.as_ref().map(|token| &token.claims) {
        Some(claims) if claims["sub"].is_string() => format!("Token:{}@{}", claims["sub"], claims["iss"]),
        _ => format!("Token:{}", URL_SAFE_NO_PAD.encode(digest)),
    };
    Identity { principal: principal.into(), expires_ms: token.and_then(|token| token.time_ms("exp")) }
}
