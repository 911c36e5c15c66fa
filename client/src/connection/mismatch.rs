//! Detects that the client's `security.protocol` differs from the listener's.
//!
//! A broker closes such a connection without a response, which looks the same as a broker that restarts. To distinguish
//! the two, the client connects again and checks which protocol gets a response. These checks send no credentials, and
//! they only change the error message: the client never falls back to another protocol.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::SaslHandshakeRequest;
use tokio::time::timeout;

use super::Connection;
use crate::{
    ClientConfig, ClientError,
    security::{Security, tls},
    wire::scram::Mechanism,
};

const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Replaces a lost first connection with an error that is not retried, if the protocols differ.
pub(crate) fn explain(error: ClientError, config: &ClientConfig) -> BoxFuture<'_, ClientError> {
    Box::pin(async move {
        let ClientError::Disconnected { address, .. } = &error else { return error };
        match timeout(CHECK_TIMEOUT, find(address, config)).await {
            Ok(Some(mismatch)) => ClientError::Invalid(format!("{address} {mismatch}")),
            _ => error,
        }
    })
}

async fn find(address: &str, config: &ClientConfig) -> Option<String> {
    let security = config.security();
    let anonymous = config.clone().with_security(Security { login: None, ..security.clone() });
    match Connection::connect(address, &anonymous).await {
        Ok(_) if security.login.is_some() => None,
        Ok(connection) => {
            let request = SaslHandshakeRequest::default().with_mechanism(Mechanism::Sha512.name().into());
            let offered = connection.call(|_| request).await.ok()?.mechanisms;
            let offered = offered.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            let protocol = if security.uses_tls() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
            (!offered.is_empty()).then(|| {
                format!("requires a login: set security.protocol={protocol}, sasl.mechanism ({offered}) and sasl.jaas.config")
            })
        }
        Err(_) if security.uses_tls() => {
            Connection::connect(address, &anonymous.with_security(Security::default())).await.ok()?;
            Some("does not use TLS: connect to a TLS port, or change security.protocol".to_owned())
        }
        Err(_) => {
            let stream = config.connector.connect(address).await.ok()?;
            let advice = "requires TLS: set security.protocol to SSL or SASL_SSL in the client's settings";
            tls::is_offered(address, stream).await.then(|| advice.to_owned())
        }
    }
}
