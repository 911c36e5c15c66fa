//! Checks passwords and bearer tokens for one listener, and audits and delays each failure.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tidemark_system::refusals;
use tidemark_wire::scram::{self, ClientFirst, ServerExchange};
use tokio::{sync::Mutex, task::yield_now, time::sleep};

use super::{backoff::Backoff, token_verifier::TokenVerifier};
use crate::{
    api::BrokerServices,
    auth::{Accounts, Login, LoginError, TENANT_DISABLED, Users, audit},
    os::random::Random,
};

/// The sources of a listener's users, in addition to the SCRAM credentials in the metadata.
#[derive(Debug, Clone, Default)]
pub struct LoginConfig {
    /// The accounts from `sasl.jaas.config`.
    pub accounts: Accounts,
    /// The verifier of bearer tokens, if an identity provider is configured.
    pub tokens: Option<Arc<TokenVerifier>>,
    /// `connection.failed.authentication.delay.ms`: the shortest delay of a failure.
    pub failure_delay: Duration,
}

/// Turns credentials into principals.
#[derive(Debug)]
pub struct Authenticator {
    pub(in crate::net) broker: Arc<BrokerServices>,
    users: Users,
    tokens: Option<Arc<TokenVerifier>>,
    failure_delay: Duration,
    backoff: Backoff,
    /// Keys are derived one at a time, so a flood of wrong passwords occupies at most one thread.
    derivation: Mutex<()>,
    random: Random,
}

impl Authenticator {
    /// Creates the authenticator of one listener.
    pub fn new(config: LoginConfig, broker: Arc<BrokerServices>, random: Random) -> Self {
        let LoginConfig { accounts, tokens, failure_delay } = config;
        let users = Users::new(accounts, format!("{}{}", random.uuid(), random.uuid()).into());
        Self { broker, users, tokens, failure_delay, backoff: Backoff::default(), derivation: Mutex::new(()), random }
    }

    /// Checks HTTP Basic credentials. Correct passwords are cached, so this can be called for every request.
    ///
    /// # Errors
    /// The credentials are wrong. The error is audited and returned after a delay.
    pub async fn password(&self, user: &str, password: &str, address: IpAddr) -> Result<Login, LoginError> {
        let result = self.verify_password(user, password).await;
        if let Err(error) = &result {
            self.reject(Some(user), address, "HTTP Basic", error).await;
        }
        result
    }

    /// Checks an HTTP bearer token.
    ///
    /// # Errors
    /// The token is not acceptable. The error is audited and returned after a delay.
    pub async fn bearer(&self, token: &str, address: IpAddr) -> Result<Login, LoginError> {
        let result = self.verify_token(token).await;
        if let Err(error) = &result {
            self.reject(None, address, "HTTP Bearer", error).await;
        }
        result
    }

    /// Returns whether an identity provider is configured.
    pub fn accepts_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    pub(super) async fn verify_password(&self, user: &str, password: &str) -> Result<Login, LoginError> {
        if !self.users.recognizes(&self.broker.controller.image(), user, password) {
            let _turn = self.derivation.lock().await;
            // The other tasks of this thread run between two derivations.
            yield_now().await;
            let image = self.broker.controller.image();
            if !self.users.recognizes(&image, user, password) && !self.users.verify(&image, user, password) {
                return Err(LoginError::Credentials);
            }
        }
        Login::new(user, None)
    }

    pub(super) async fn verify_token(&self, token: &str) -> Result<Login, LoginError> {
        let verifier = self.tokens.as_ref().ok_or(LoginError::Token("cannot be verified without a JWKS endpoint"))?;
        verifier.verify(token, &self.broker.clock).await
    }

    /// Refuses a user whose credential is right, but whose tenant is disabled.
    pub(super) fn check_standing(&self, login: Login) -> Result<Login, LoginError> {
        match self.broker.standing(&login.principal).is_locked_out {
            true => Err(LoginError::Invalid(TENANT_DISABLED)),
            false => {
                refusals::withdraw(refusals::LOGINS, login.principal.name());
                Ok(login)
            }
        }
    }

    /// Returns the state of a SCRAM exchange and the server's first message.
    pub(super) fn challenge(&self, mechanism: scram::Mechanism, first: ClientFirst) -> (ServerExchange, Vec<u8>) {
        let credential = self.users.credential(&self.broker.controller.image(), first.user(), mechanism);
        let nonce = [(); 3].map(|()| self.random.u64().to_be_bytes());
        first.challenge(mechanism, credential, nonce.as_flattened())
    }

    /// Audits a failure and waits. The random part of the delay masks how long the check took.
    pub(super) async fn reject(&self, user: Option<&str>, address: IpAddr, mechanism: &str, error: &LoginError) {
        audit::login_failed(user, address, mechanism, error);
        let percent = 100 + self.random.below(400) as u32 + 100 * self.backoff.record_failure(address);
        sleep(self.failure_delay * percent / 100).await;
    }
}
