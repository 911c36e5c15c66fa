//! Decodes the requests of a SASL exchange and encodes their responses. `net::login` runs the exchange.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        ApiKey, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
    protocol::{Decodable, Encodable, HeaderVersion, Message},
};

use super::{
    context::ConnectionInfo,
    dispatch::{Dispatcher, ValidRequest},
    error_code::NONE,
    header::FixedHeader,
    refusal::Refusal,
    reply::{HandlerAction, Part, Reply, ReplyHeader},
    topic::text,
};
use crate::auth::sasl::Mechanism;

/// A complete response frame, or the reason why it could not be encoded.
type ResponseFrame = Result<Vec<u8>, String>;

/// A request on a connection that is authenticating. It may hold a password, so it does not implement `Debug`.
pub struct LoginRequest {
    /// The content of the request.
    pub kind: LoginRequestKind,
    header: FixedHeader,
    frame: Bytes,
}

/// The requests that a SASL exchange distinguishes.
pub enum LoginRequestKind {
    /// ApiVersions.
    ApiVersions {
        /// False if the client has to ask again with an older version.
        is_supported: bool,
    },
    /// SaslHandshake.
    Handshake {
        /// The name of the requested mechanism.
        mechanism: String,
        /// Whether the following messages have no request headers (version 0).
        is_raw: bool,
    },
    /// SaslAuthenticate.
    Authenticate {
        /// The message of the mechanism.
        message: Bytes,
    },
    /// Any other request. Its body is not decoded.
    Other,
}

/// Returns whether a frame, without its length, is a SaslHandshake request.
pub fn is_sasl_handshake(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::SaslHandshake as i16).to_be_bytes())
}

impl LoginRequest {
    /// Decodes a frame without its length.
    ///
    /// # Errors
    /// The frame is malformed.
    pub fn decode(frame: Bytes) -> Result<Self, Refusal> {
        let header = FixedHeader::take(&mut frame.clone())?;
        let kind = match ApiKey::try_from(header.api_key) {
            Ok(ApiKey::ApiVersions) => {
                LoginRequestKind::ApiVersions { is_supported: ValidRequest::of(frame.clone()).is_ok() }
            }
            Ok(ApiKey::SaslHandshake) => {
                let mechanism = decode_body::<SaslHandshakeRequest>(&frame)?.mechanism.to_string();
                LoginRequestKind::Handshake { mechanism, is_raw: header.api_version == 0 }
            }
            Ok(ApiKey::SaslAuthenticate) => {
                LoginRequestKind::Authenticate { message: decode_body::<SaslAuthenticateRequest>(&frame)?.auth_bytes }
            }
            _ => LoginRequestKind::Other,
        };
        Ok(Self { kind, header, frame })
    }

    /// Returns the ordinary response to ApiVersions.
    pub fn api_versions_response(&self, dispatcher: &Dispatcher, connection: &Arc<ConnectionInfo>) -> ResponseFrame {
        let dispatched = dispatcher.dispatch(connection, self.frame.clone()).map_err(|refusal| refusal.to_string())?;
        match dispatched.action {
            HandlerAction::Ready(reply) => response_frame(dispatched.header, &reply),
            _ => Err("the ApiVersions response is not ready".to_owned()),
        }
    }

    /// Returns the response to SaslHandshake.
    pub fn handshake_response(&self, is_enabled: bool, enabled: &[Mechanism]) -> ResponseFrame {
        let code = if is_enabled { NONE } else { ResponseError::UnsupportedSaslMechanism.code() };
        let names = enabled.iter().map(|mechanism| text(mechanism.name())).collect();
        self.encode(&SaslHandshakeResponse::default().with_error_code(code).with_mechanisms(names))
    }

    /// Returns a successful response to SaslAuthenticate. Version 0 cannot carry the lifetime of the session.
    pub fn authenticate_response(&self, message: &[u8], lifetime: Option<Duration>) -> ResponseFrame {
        let lifetime = lifetime.filter(|_| self.header.api_version > 0).unwrap_or_default();
        let response = SaslAuthenticateResponse::default()
            .with_auth_bytes(Bytes::copy_from_slice(message))
            .with_session_lifetime_ms(i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        self.encode(&response)
    }

    /// Returns the response to SaslAuthenticate that ends a failed login.
    pub fn failure_response(&self, message: &str) -> ResponseFrame {
        let code = ResponseError::SaslAuthenticationFailed.code();
        self.encode(&SaslAuthenticateResponse::default().with_error_code(code).with_error_message(Some(text(message))))
    }

    /// Returns the response to a request that arrived instead of SaslAuthenticate, if it gets one.
    pub fn illegal_state_response(&self) -> Option<ResponseFrame> {
        let code = ResponseError::IllegalSaslState.code();
        match self.kind {
            LoginRequestKind::Handshake { .. } => {
                Some(self.encode(&SaslHandshakeResponse::default().with_error_code(code)))
            }
            LoginRequestKind::ApiVersions { is_supported: true } => {
                Some(self.encode(&ApiVersionsResponse::default().with_error_code(code)))
            }
            _ => None,
        }
    }

    fn encode<M: Encodable + HeaderVersion + Message>(&self, response: &M) -> ResponseFrame {
        let FixedHeader { api_version, correlation_id, .. } = self.header;
        let header = ReplyHeader { correlation_id, tagged: M::header_version(api_version) > 0 };
        // Version 5 of ApiVersions has the response of version 4.
        response_frame(header, &Reply::encode(response, api_version.min(M::VERSIONS.max))?)
    }
}

fn decode_body<R: Decodable>(frame: &Bytes) -> Result<R, Refusal> {
    let ValidRequest { api, version, mut body, .. } = ValidRequest::of(frame.clone())?;
    R::decode(&mut body, version).map_err(|error| Refusal::Undecodable {
        api: api.name,
        version,
        error: error.to_string(),
    })
}

fn response_frame(header: ReplyHeader, reply: &Reply) -> ResponseFrame {
    match (header.frame(reply.len()), reply.parts.as_slice()) {
        (Some(head), [Part::Bytes(body)]) => Ok([&head[..], body].concat()),
        _ => Err("a login response must be a single message".to_owned()),
    }
}
