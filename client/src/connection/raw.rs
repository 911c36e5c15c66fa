//! A connection that carries raw bytes after its login and one OpenStream request.

use std::{io, sync::Arc};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    encrypt,
    progress::Progress,
    sasl::{Session, Transport},
    task::State,
};
use crate::{
    config::ClientConfig,
    error::ClientError,
    stream::Stream,
    wire::{
        Call, decode_answer,
        edge::{OpenStreamRequest, OpenStreamResponse},
        encode_request,
        frame::take_correlation,
    },
};

const RESPONSE_BYTES_MAX: u32 = 64 << 10;
/// Every broker with OpenStream has this version of SaslAuthenticate.
const SASL_VERSION: i16 = 1;

/// Exchanges one frame at a time, and never reads past a response.
struct Unbuffered<'a> {
    address: &'a str,
    stream: Box<dyn Stream>,
}

impl Transport for Unbuffered<'_> {
    async fn round_trip(&mut self, frame: BytesMut) -> Result<Bytes, ClientError> {
        let exchange = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await?;
            let len @ ..=RESPONSE_BYTES_MAX = self.stream.read_u32().await? else {
                return Err(io::Error::other("the response is too long"));
            };
            let mut response = vec![0; len as usize];
            self.stream.read_exact(&mut response).await?;
            Ok(Bytes::from(response))
        };
        let lost =
            |cause: io::Error| ClientError::Disconnected { address: self.address.to_owned(), cause: cause.to_string() };
        let mut response = exchange.await.map_err(lost)?;
        take_correlation(&mut response);
        Ok(response)
    }
}

/// Connects to a broker that is known to have the request. The caller limits the duration.
pub(crate) async fn open_stream(
    address: &str,
    config: &ClientConfig,
    request: &OpenStreamRequest,
) -> Result<(OpenStreamResponse, Box<dyn Stream>), ClientError> {
    let stream = config.connector.connect(address).await;
    let stream =
        stream.map_err(|cause| ClientError::Connect { address: address.to_owned(), cause: cause.to_string() })?;
    let stream = encrypt(address, stream, config, &State::new(Arc::new(Progress::new(None)))).await?;
    let mut transport = Unbuffered { address, stream };
    if let Some(login) = config.security().login().cloned() {
        let (address, client_id) = (address.to_owned(), config.client_id.clone());
        Session { login, address, client_id, version: SASL_VERSION, renew_at: None }.log_in(&mut transport).await?;
    }
    let frame = encode_request(&config.client_id, 0, request).map_err(ClientError::Invalid)?;
    let response = decode_answer::<OpenStreamRequest>(0, transport.round_trip(frame).await?).map_err(|cause| {
        ClientError::Malformed { address: address.to_owned(), api: OpenStreamRequest::NAME, cause: cause.to_string() }
    })?;
    Ok((response, transport.stream))
}
