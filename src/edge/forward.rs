//! `tidemark edge forward`.

use std::{
    net::{SocketAddr, ToSocketAddrs},
    sync::Arc,
};

use clap::Args;
use serde_json::json;
use tidemark_link::{ErrorKind, ServicePort};
use tidemark_server::os::network::Listener;

use super::command::Shared;
use crate::{
    assembly::{bound, link::check_local_address},
    failure::Failure,
    output, signals, socket,
};

const EXAMPLES: &str = "\
Examples:
  tidemark edge forward plant-7/hmi --listen 127.0.0.1:8081
  tidemark edge forward plant-7/kafka --listen 127.0.0.1:19092    any Kafka client reads the edge's own log there
  tidemark edge forward ocr                                       any provider that a rule names, on a free port

The further brokers of an edge get the following ports. With --json, one object once the port is open:
  {\"service\":\"plant-7/hmi\",\"listening\":\"127.0.0.1:8081\"}";

/// Opens a port on this machine that leads to a service, until Ctrl-C
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Forward {
    /// SITE/NAME, or the NAME of a rule
    service: String,
    /// The local address; port 0 picks a free one
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:0", value_parser = local_address)]
    listen: SocketAddr,
    /// Allow an address that other machines can reach; whoever connects there acts with your permissions
    #[arg(long)]
    allow_plaintext: bool,
    #[command(flatten)]
    shared: Shared,
}

fn local_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.to_socket_addrs()
        .ok()
        .and_then(Iterator::min)
        .ok_or("write an address of this machine and a port, such as 127.0.0.1:8081")
}

impl Forward {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Self { service, listen, allow_plaintext, shared } = self;
        check_local_address(&service, listen)?;
        if !listen.ip().is_loopback() && !allow_plaintext {
            return Err(Failure::new(format!(
                "{listen} would open {service} to other machines, without TLS or a login"
            ))
            .next("listen on 127.0.0.1, or add --allow-plaintext"));
        }
        let operator = shared.operator().await?;
        match operator.check(&service).await {
            Err(error) if error.kind == ErrorKind::Temporary => {
                output::note(&format!("{error}; connections fail until that changes"))
            }
            checked => checked?,
        }
        let ((listener, address), mut stopped) =
            (bound::open(Listener::bind, listen, &service, "--listen")?, signals::watch()?);
        let object = json!({ "service": service, "listening": address.to_string() });
        output::result(shared.json, &object, &format!("listening on {address} for {service}"))?;
        let bind = Arc::new(|address| socket::listen(Listener::reserve(address)?, address));
        let port = ServicePort { service, incoming: socket::incoming(listener), address, bind };
        let report = |error: &_| output::note(&format!("a connection was refused: {error}"));
        tokio::select! {
            () = operator.forward(port, &report) => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
        }
        Ok(())
    }
}
