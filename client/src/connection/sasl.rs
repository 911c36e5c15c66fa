//! The SASL login of a connection, and its repetition before the session expires (KIP-368).

use std::{fmt, time::Duration};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use tokio::time::Instant;

use crate::{
    ClientError, KafkaError, Login,
    error::Subject,
    retry::{after, later, secure_random},
    security::Credentials,
    wire::{Call, decode_answer, encode_request, scram::ClientExchange},
};

/// With version 0, the SASL messages would not be wrapped in SaslAuthenticate requests.
const HANDSHAKE_VERSION: i16 = 1;
/// Brokers close a connection that logs in again within a second.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(1100);

/// Sends one request frame and returns the body of its response.
pub(super) trait Transport: Send {
    fn round_trip(&mut self, frame: BytesMut) -> impl Future<Output = Result<Bytes, ClientError>> + Send;
}

/// The login state of one connection.
#[derive(Debug)]
pub(super) struct Session {
    pub login: Login,
    pub address: String,
    pub client_id: String,
    /// The version of SaslAuthenticate.
    pub version: i16,
    /// When to log in again; `None` if the session does not expire.
    pub renew_at: Option<Instant>,
}

impl Session {
    pub fn needs_renewal(&self) -> bool {
        self.renew_at.is_some_and(|renew_at| renew_at <= Instant::now())
    }

    /// Logs in. No other request may be sent until this returns.
    pub async fn log_in(&mut self, transport: &mut impl Transport) -> Result<(), ClientError> {
        let started = Instant::now();
        self.handshake(transport).await?;
        let lifetime_ms = self.authenticate(transport).await?.session_lifetime_ms;
        let lifetime = (lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms.unsigned_abs()));
        self.renew_at = lifetime.map(|lifetime| later(started, lifetime / 4 * 3).max(after(RENEWAL_INTERVAL_MIN)));
        Ok(())
    }

    async fn handshake(&self, transport: &mut impl Transport) -> Result<(), ClientError> {
        let request = SaslHandshakeRequest::default().with_mechanism(self.login.mechanism().into());
        let response = self.call(transport, HANDSHAKE_VERSION, request).await?;
        let advice = match response.error_code {
            0 => return Ok(()),
            KafkaError::UNSUPPORTED_SASL_MECHANISM => {
                let offered: Vec<_> = response.mechanisms.iter().map(|name| name.as_str()).collect();
                format!("set sasl.mechanism to a mechanism that the listener offers: {}", offered.join(", "))
            }
            KafkaError::ILLEGAL_SASL_STATE => {
                "the listener does not use SASL; connect to a SASL port, or change security.protocol".to_owned()
            }
            _ => String::new(),
        };
        Err(self.error(response.error_code, advice))
    }

    /// Exchanges the messages of the mechanism and returns the broker's last response.
    async fn authenticate(&self, transport: &mut impl Transport) -> Result<SaslAuthenticateResponse, ClientError> {
        match self.login.credentials() {
            Credentials::Plain { user, password } => {
                self.send(transport, format!("\0{user}\0{}", password.expose()).into()).await
            }
            Credentials::Scram { mechanism, user, password } => {
                let (exchange, first) = ClientExchange::start(*mechanism, user, &secure_random()?);
                let challenge = self.send(transport, first).await?.auth_bytes;
                let (signature, proof) =
                    exchange.prove(password.expose().as_bytes(), &challenge).map_err(|cause| self.failed(cause))?;
                let response = self.send(transport, proof).await?;
                signature.verify(&response.auth_bytes).map_err(|cause| self.failed(cause))?;
                Ok(response)
            }
            Credentials::Bearer { source, extensions } => {
                let token = source.token().await?;
                if !token.expose().bytes().all(|byte| byte.is_ascii_graphic()) {
                    return Err(self.failed("the token contains spaces or other characters that no token has"));
                }
                let extensions: String = extensions.iter().map(|(name, value)| format!("{name}={value}\x01")).collect();
                let message = format!("n,,\x01auth=Bearer {}\x01{extensions}\x01", token.expose());
                let response = self.send(transport, message.into()).await?;
                if response.auth_bytes.is_empty() {
                    return Ok(response);
                }
                // The broker reports the failure only after the client has acknowledged it (RFC 7628 section 3.2.3).
                self.send(transport, vec![1]).await?;
                Err(self.failed("the broker rejected the token"))
            }
        }
    }

    async fn send(
        &self,
        transport: &mut impl Transport,
        message: Vec<u8>,
    ) -> Result<SaslAuthenticateResponse, ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = self.call(transport, self.version, request).await?;
        match response.error_code {
            0 => Ok(response),
            code => Err(self.error(code, response.error_message.unwrap_or_default())),
        }
    }

    async fn call<C: Call>(
        &self,
        transport: &mut impl Transport,
        version: i16,
        request: C,
    ) -> Result<C::Response, ClientError> {
        let frame = encode_request(&self.client_id, version, &request).map_err(ClientError::Invalid)?;
        decode_answer::<C>(version, transport.round_trip(frame).await?).map_err(|cause| ClientError::Malformed {
            address: self.address.clone(),
            api: C::NAME,
            cause: cause.to_string(),
        })
    }

    fn failed(&self, cause: impl fmt::Display) -> ClientError {
        self.error(KafkaError::SASL_AUTHENTICATION_FAILED, cause)
    }

    fn error(&self, code: i16, message: impl fmt::Display) -> ClientError {
        let subject = Subject::Named(format!("{} login at {}", self.login.mechanism(), self.address));
        ClientError::kafka(subject, KafkaError::new(code).with_message(Some(message.to_string())))
    }
}
