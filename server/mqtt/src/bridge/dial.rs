//! Opens a bridge's connection, up to CONNACK.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;

use crate::{
    mosquitto::BridgeConfig,
    packet::{Connect, Version, Welcome},
    services::Services,
    socket::Socket,
};

const CONNECT_WITHIN: Duration = Duration::from_secs(20);

pub(super) struct Accepted {
    pub socket: Socket,
    pub welcome: Welcome,
    pub address: String,
    /// Whether the other broker will send the bridge's own messages back.
    pub echoes: bool,
}

/// Tries the addresses in order. The error has the cause for each.
pub(super) async fn dial(
    services: &Arc<Services>,
    config: &BridgeConfig,
    mut connect: Connect,
) -> Result<Accepted, String> {
    let mut causes = Vec::new();
    for address in &config.addresses {
        match timeout(CONNECT_WITHIN, dial_one(services, config, address, &mut connect)).await {
            Ok(Ok(accepted)) => return Ok(accepted),
            Ok(Err(cause)) => causes.push(format!("{address} {cause}")),
            Err(_) => causes.push(format!("{address} does not answer within 20 seconds")),
        }
    }
    Err(causes.join("; "))
}

async fn dial_one(
    services: &Arc<Services>,
    config: &BridgeConfig,
    address: &str,
    connect: &mut Connect,
) -> Result<Accepted, String> {
    let mut cause = "";
    for &(version, is_private) in &config.versions {
        let stream = config.security.open(&services.options.connector, address).await;
        let mut socket =
            Socket::new(Box::new(stream.map_err(|error| format!("cannot be reached: {error}"))?), services.clone());
        (socket.out.version, socket.drops_refused, connect.is_bridge) = (version, true, is_private);
        socket.out.connect(connect);
        cause = match socket.read_welcome().await.map_err(|refusal| format!("does not speak MQTT: {}", refusal.text))? {
            Some(mut welcome) if welcome.code == 0 => {
                // MQTT 3.1 does not say whether the session has lasted.
                welcome.has_session |= version == Version::V31 && !connect.clean_start;
                return Ok(Accepted {
                    socket,
                    welcome,
                    address: address.to_owned(),
                    echoes: version != Version::V5 && !is_private,
                });
            }
            None => {
                "closes the connection without CONNACK; it may need TLS or a client certificate, or refuse the will of `notifications`"
            }
            Some(Welcome { code: 1 | 0x84, .. }) => "refuses the version of MQTT; change `bridge_protocol_version`",
            Some(Welcome { code, .. }) => return Err(format!("{} (0x{code:02X})", explain(code))),
        };
    }
    Err(cause.to_owned())
}

fn explain(code: u8) -> &'static str {
    match code {
        2 | 0x85 => "refuses the client id, or is this very broker",
        3 | 0x88 | 0x89 => "is unavailable",
        4 | 5 | 0x86 | 0x87 => "refuses the login; check the user and the password",
        0x9A | 0x9B => "refuses the bridge's will; set `notifications false`",
        _ => "refuses the connection",
    }
}
