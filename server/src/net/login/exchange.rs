//! The SASL exchange on a connection: an optional ApiVersions request, the handshake, and the mechanism's messages.
//!
//! The exchange has the connection to itself, so no request reaches a handler before it has succeeded. After version 1
//! of the handshake the messages travel in SaslAuthenticate requests; after version 0 they have only a length prefix.

use std::{io::IoSlice, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_wire::scram::ClientFirst;
use tokio::time::Instant;

use super::session::Session;
use crate::{
    api::{ConnectionInfo, LoginRequest, LoginRequestKind},
    auth::{
        Login, LoginError, Principal, audit,
        sasl::{self, Mechanism},
    },
    net::{Net, close::Close, endpoint::ClientEndpoint, frame::FrameReader},
    os::network::Stream,
};

/// The challenge with which OAUTHBEARER reports a rejected token (RFC 7628, section 3.2.2).
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// One authentication or re-authentication. The caller limits its duration.
pub(in crate::net) struct SaslExchange<'a> {
    net: &'a Net,
    endpoint: &'a ClientEndpoint,
    info: &'a Arc<ConnectionInfo>,
    stream: &'a mut Stream,
    reader: &'a mut FrameReader,
    /// Whether the messages travel without request headers.
    is_raw: bool,
    /// The SaslAuthenticate request that awaits a response.
    request: Option<LoginRequest>,
    /// The name that the client claims, for the audit log.
    user: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Rejected(#[from] LoginError),
    #[error(transparent)]
    Closed(#[from] Close),
}

impl<'a> SaslExchange<'a> {
    pub fn new(
        net: &'a Net,
        endpoint: &'a ClientEndpoint,
        info: &'a Arc<ConnectionInfo>,
        stream: &'a mut Stream,
        reader: &'a mut FrameReader,
    ) -> Self {
        Self { net, endpoint, info, stream, reader, is_raw: false, request: None, user: None }
    }

    /// Authenticates a new connection.
    pub async fn authenticate(mut self, session: &mut Session) -> Result<Principal, Close> {
        let mut knows_versions = false;
        loop {
            let request = LoginRequest::decode(self.reader.next_login_frame(self.stream).await?)?;
            match request.kind {
                LoginRequestKind::ApiVersions { is_supported } if !knows_versions => {
                    knows_versions = is_supported;
                    self.write(request.api_versions_response(&self.net.dispatcher, self.info)).await?;
                }
                _ => return self.run(&request, session).await,
            }
        }
    }

    /// Renews a session. `handshake` is the SaslHandshake request that has already been read.
    pub async fn reauthenticate(mut self, handshake: Bytes, session: &mut Session) -> Result<(), Close> {
        self.run(&LoginRequest::decode(handshake)?, session).await.map(drop)
    }

    async fn run(&mut self, handshake: &LoginRequest, session: &mut Session) -> Result<Principal, Close> {
        let mechanism = self.negotiate(handshake).await?;
        let verified = self.verify(mechanism).await;
        let admitted = |(login, message)| Ok((self.endpoint.authenticator.check_standing(login)?, message));
        let (login, last_message) = match verified.and_then(admitted) {
            Ok(verified) => verified,
            Err(Failure::Rejected(error)) => return Err(self.reject(mechanism, &error).await),
            Err(Failure::Closed(close)) => return Err(close),
        };
        if session.sasl.is_some_and(|(earlier, _)| earlier != mechanism || login.principal != self.info.principal) {
            let error = LoginError::Invalid("a re-authentication cannot change the mechanism or the principal");
            return Err(self.reject(mechanism, &error).await);
        }
        let lifetime = self.endpoint.session_lifetime(login.expires_ms, Some(mechanism));
        session.sasl = lifetime.map(|lifetime| (mechanism, Instant::now() + lifetime));
        self.send(&last_message, lifetime).await?;
        Ok(login.principal)
    }

    async fn negotiate(&mut self, request: &LoginRequest) -> Result<Mechanism, Close> {
        let LoginRequestKind::Handshake { mechanism: name, is_raw } = &request.kind else {
            return Err(self.abort("none", "the client sent a request before the SASL handshake"));
        };
        self.is_raw = *is_raw;
        let enabled: Vec<Mechanism> =
            self.endpoint.security.mechanisms.iter().map(|(mechanism, _)| *mechanism).collect();
        let chosen = enabled.iter().copied().find(|mechanism| mechanism.name() == name);
        self.write(request.handshake_response(chosen.is_some(), &enabled)).await?;
        chosen.ok_or_else(|| self.abort(name, "the mechanism is not in sasl.enabled.mechanisms"))
    }

    /// Runs the mechanism and returns the login with the server's last message, which has not been sent yet.
    async fn verify(&mut self, mechanism: Mechanism) -> Result<(Login, Vec<u8>), Failure> {
        let authenticator = &self.endpoint.authenticator;
        let message = self.receive(mechanism).await?;
        match mechanism {
            Mechanism::Plain => {
                let (user, password) = sasl::parse_plain(&message)?;
                self.user = Some(user.to_owned());
                Ok((authenticator.verify_password(user, password).await?, Vec::new()))
            }
            Mechanism::Scram(hash) => {
                let first = ClientFirst::parse(&message).map_err(LoginError::from)?;
                let login = Login::new(self.user.insert(first.user().to_owned()), None)?;
                let (exchange, challenge) = authenticator.challenge(hash, first);
                self.send(&challenge, None).await?;
                let proof = self.receive(mechanism).await?;
                Ok((login, exchange.finish(&proof).map_err(LoginError::from)?))
            }
            Mechanism::OAuthBearer => {
                let (identity, token) = sasl::parse_oauthbearer(&message)?;
                let login = authenticator.verify_token(token).await?;
                self.user = Some(login.principal.name().to_owned());
                if identity.is_some() && identity != self.user {
                    return Err(sasl::OTHER_IDENTITY.into());
                }
                Ok((login, Vec::new()))
            }
        }
    }

    /// Reports a failed login to the audit log and, after the delay, to the client.
    async fn reject(&mut self, mechanism: Mechanism, error: &LoginError) -> Close {
        self.endpoint.authenticator.reject(self.user.as_deref(), self.info.peer, mechanism.name(), error).await;
        // The connection closes in any case, so it does not matter whether the client is still there.
        if matches!(error, LoginError::Token(_)) && self.send(INVALID_TOKEN, None).await.is_ok() {
            let _acknowledgement = self.receive(mechanism).await;
        }
        if let Some(request) = self.request.take() {
            let _ = self.write(request.failure_response(&format!("Authentication failed: {error}"))).await;
        }
        Close::Authentication
    }

    /// Reports a violation of the protocol to the audit log.
    fn abort(&self, mechanism: &str, reason: &str) -> Close {
        audit::login_failed(self.user.as_deref(), self.info.peer, mechanism, &reason);
        Close::Authentication
    }

    async fn receive(&mut self, mechanism: Mechanism) -> Result<Bytes, Close> {
        let frame = self.reader.next_login_frame(self.stream).await?;
        if self.is_raw {
            return Ok(frame);
        }
        let request = LoginRequest::decode(frame)?;
        let LoginRequestKind::Authenticate { message } = &request.kind else {
            if let Some(response) = request.illegal_state_response() {
                self.write(response).await?;
            }
            return Err(self.abort(mechanism.name(), "the client sent another request during the SASL exchange"));
        };
        let message = message.clone();
        self.request = Some(request);
        Ok(message)
    }

    async fn send(&mut self, message: &[u8], lifetime: Option<Duration>) -> Result<(), Close> {
        let frame = match self.request.take() {
            Some(request) => request.authenticate_response(message, lifetime),
            None => Ok([&(message.len() as u32).to_be_bytes(), message].concat()),
        };
        self.write(frame).await
    }

    async fn write(&mut self, frame: Result<Vec<u8>, String>) -> Result<(), Close> {
        let frame = frame.map_err(Close::Handler)?;
        Ok(self.stream.write_parts(&mut [IoSlice::new(&frame)], false).await?)
    }
}
