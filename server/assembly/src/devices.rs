//! Reads the settings of devices, passes ManageDevices to their registry, and gives their ports TLS.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join};
use tidemark_devices::{DeviceService, DevicesConfig, TopicTemplate};
use tidemark_server::{
    api::DeviceRequest,
    config::{ConfigError, OptionalPort, Settings},
    net::TlsAcceptor,
    tasks::{self, TaskKind},
};
use tidemark_server_gateway::{AcceptedConnection, Actor, ConnectionWithLogins, Tls, Unverified};
use tokio::{net::TcpStream, sync::mpsc};

pub(super) fn config(settings: &Settings<'_>) -> Result<DevicesConfig, ConfigError> {
    const TEMPLATE: &str = "tidemark.devices.topic.template";
    let invalid =
        || super::bridge::invalid(settings, TEMPLATE, "write a prefix and {kind}, and then .{tenant} or nothing");
    Ok(DevicesConfig {
        topics: TopicTemplate::parse(settings.text(TEMPLATE)).ok_or_else(invalid)?,
        payload_bytes_max: settings.value("tidemark.devices.payload.bytes.max")?,
        body_bytes_max: settings.value("tidemark.devices.registry.body.bytes.max")?,
        ack_timeout: Duration::from_millis(settings.value("tidemark.devices.command.ack.timeout.ms")?),
    })
}

/// Serves the registry until `ports` have ended.
pub(super) async fn run(
    service: &Arc<DeviceService>,
    mut requests: mpsc::UnboundedReceiver<Box<DeviceRequest>>,
    ports: BoxFuture<'_, ()>,
) {
    let serving = async {
        while let Some(DeviceRequest { request, principal, address, respond }) =
            requests.recv().await.map(|boxed| *boxed)
        {
            let (service, actor) = (service.clone(), Actor { principal: principal.as_str().into(), address });
            tasks::spawn(TaskKind::Connection, async move { service.respond(actor, request, respond).await });
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = ports => service.stop().await,
        _ = join(serving, service.start_when_needed()) => {}
    }
}

pub(super) fn tls(port: &OptionalPort) -> Option<Arc<dyn Tls>> {
    port.security.tls.clone().map(|acceptor| Arc::new(DeviceTls(acceptor)) as _)
}

struct DeviceTls(TlsAcceptor);

#[deny(clippy::missing_trait_methods)]
impl Tls for DeviceTls {
    fn accept(&self, stream: TcpStream, address: IpAddr) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(async move { Ok(self.accept_with_logins(stream, address).await?.0) })
    }

    fn accept_with_logins(
        &self,
        stream: TcpStream,
        address: IpAddr,
    ) -> BoxFuture<'_, io::Result<ConnectionWithLogins>> {
        Box::pin(async move {
            let stream = self.0.context.accept(stream).await?;
            let presented = stream.tls().map(|tls| Unverified {
                chain: tls.peer_chain().iter().map(|der| der.to_vec()).collect(),
                server_name: tls.server_name().map(str::to_owned),
            });
            Ok((
                AcceptedConnection { stream: Box::new(stream), address, identity: None },
                Some(Arc::new(presented.unwrap_or_default()) as _),
            ))
        })
    }
}
