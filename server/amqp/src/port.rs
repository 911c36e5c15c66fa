//! Accepts the connections of all ports, and stops them with the broker.

use std::{future::poll_fn, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_devices::DeviceService;
use tidemark_server_gateway::{Buffered, ByteStream, LocalCluster, Logins, Port, Visit};
use tokio::time::{sleep, timeout, timeout_at};

use crate::{
    amqp,
    fault::{Result, UNSUPPORTED},
    links::{AmqpConfig, AmqpOptions, STOPPING, Services},
    router::Router,
    stomp,
};

/// How long connections may take to give their messages back.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The protocol of a port. Its logins say whether it is for devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// AMQP 1.0.
    Amqp,
    /// STOMP 1.0 to 1.2.
    Stomp,
}

/// Serves until all ports have ended, and then closes the connections.
pub async fn serve(
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    router: Arc<Router>,
    config: AmqpConfig,
    ports: Vec<Port<Dialect>>,
) {
    serve_with(cluster, devices, router, (config, AmqpOptions::default()), ports).await;
}

/// Like [`serve`], with further settings.
#[doc(hidden)]
pub async fn serve_with(
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    router: Arc<Router>,
    (config, options): (AmqpConfig, AmqpOptions),
    mut ports: Vec<Port<Dialect>>,
) {
    for port in &mut ports {
        port.websocket.subprotocols = match port.settings {
            Dialect::Amqp => &["amqp", "AMQPWSB10", "binary"],
            Dialect::Stomp => &["v12.stomp", "v11.stomp", "v10.stomp", "stomp"],
        };
    }
    router.activate();
    let services = Services::new(cluster, devices, router, config, options);
    services.cluster.spawn(services.clone().keep_up().boxed());
    let shared = services.clone();
    let serve = move |visit, stream, logins, dialect| serve_one(shared, visit, stream, logins, dialect);
    services.protocol.listen(ports, services.config.connections_max, serve).await;
    let stopped = async {
        while services.tell_all(STOPPING) {
            sleep(STOP_WITHIN / 250).await;
        }
    };
    let _ = timeout(STOP_WITHIN, stopped).await;
}

async fn serve_one(
    services: Arc<Services>,
    visit: Visit,
    stream: Box<dyn ByteStream>,
    logins: Arc<dyn Logins>,
    dialect: Dialect,
) {
    let begin = async {
        let (mut stream, mut out) = (Buffered::new(stream), Vec::new());
        let greeted = timeout_at(visit.deadline, async {
            refuse_others(&mut stream, &mut out, dialect).await?;
            match dialect {
                Dialect::Amqp => amqp::greet(&services, &visit, &*logins, &mut stream, &mut out).await,
                Dialect::Stomp => stomp::greet(&services, &visit, &*logins, &mut stream, &mut out).await,
            }
        });
        match greeted.await {
            Ok(Ok(Some(serve))) => return Some(serve(stream, out)),
            Ok(Ok(None)) => {}
            Ok(Err(fault)) => visit.report_refusal(&fault),
            Err(_) => visit.report_refusal(&"the client has not logged in within 10 seconds"),
        }
        stream.close(&mut out).await;
        None
    };
    if let Some(connection) = begin.boxed().await {
        connection.await;
    }
}

/// Recognises the protocols that clients of other brokers try.
async fn refuse_others(stream: &mut Buffered, out: &mut Vec<u8>, dialect: Dialect) -> Result {
    while stream.input.len() < 7 && poll_fn(|context| stream.poll_read(context)).await > 0 {}
    let cause = match (&stream.input[..], dialect) {
        ([b'A', b'M', b'Q', b'P', 0 | 3, 1, 0, ..], Dialect::Amqp) => return Ok(()),
        ([b'A', b'M', b'Q', b'P', 0 | 3, 1, 0, ..], Dialect::Stomp) => "AMQP 1.0, which has the port of --amqp",
        ([b'A', b'M', b'Q', b'P', 2, 1, 0, ..], _) => "TLS within AMQP; let it begin with TLS, on an amqps:// port",
        ([b'A', b'M', b'Q', b'P', ..], _) => {
            "AMQP 0-9-1 or another version before 1.0, which the broker does not have; use a client for AMQP 1.0"
        }
        ([_, _, _, _, 1, b'A', b'c', ..], _) => {
            "OpenWire, which the broker does not have; use Qpid JMS with an amqp:// address"
        }
        ([b'A', b'R', b'T', b'E', ..], _) => {
            "the core protocol of Artemis, which the broker does not have; use Qpid JMS with an amqp:// address"
        }
        ([0x16, 3, ..], _) => "TLS, but this port does not",
        ([0x10, ..], _) => "MQTT, which has the port of --mqtt",
        (_, Dialect::Stomp) => return Ok(()),
        ([b'C', b'O', b'N', ..] | [b'S', b'T', b'O', ..], _) => "STOMP, which has the port of --stomp",
        _ => "another protocol than AMQP 1.0",
    };
    let fault = UNSUPPORTED.because(format!("the client uses {cause}"));
    if dialect == Dialect::Amqp {
        out.extend_from_slice(amqp::HEADER)
    } else {
        stomp::write_error(&fault, None, stomp::Version::V10, out)
    }
    Err(fault)
}
