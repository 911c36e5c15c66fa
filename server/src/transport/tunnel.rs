//! Tunnels: connections to another broker's port that carry a byte stream instead of calls.
//!
//! A tunnel starts with the same authentication as any connection between brokers. `node` defines what follows.

use tokio::io::AsyncWriteExt;

use super::{
    close::Close,
    dial::Wire,
    hello::{Envelope, HelloResponse, TunnelHello},
    shared::Shared,
};
use crate::os::network::Stream;

/// The error of a stream to a broker that the view has given up.
pub(crate) const GIVEN_UP: &str = "the broker does not answer, or is impaired";

/// Opens a tunnel to broker `to`.
pub(super) async fn open(shared: &Shared, to: i32) -> Result<Box<dyn Wire>, Close> {
    greet(shared, shared.connect(to, shared.detour_to(to)).await?, to, None).await
}

/// Makes a tunnel of a new connection to broker `to`. It ends there, or at the port of the broker `onward`.
pub(super) async fn greet(
    shared: &Shared,
    mut stream: Box<dyn Wire>,
    to: i32,
    onward: Option<i32>,
) -> Result<Box<dyn Wire>, Close> {
    let us = shared.us();
    stream.write_all(&TunnelHello { from: us.broker_id, onward, cluster_id: us.cluster_id.clone() }.encode()).await?;
    stream.flush().await?;
    let envelope = Envelope::read(&mut stream).await?;
    HelloResponse::decode(&envelope)?
        .validate(&envelope, &us, to)
        .map_err(|why| Close::NotAdmitted { broker_id: to, why })?;
    Ok(stream)
}

/// Accepts a tunnel if it comes from a broker of this cluster.
pub(super) async fn accept(shared: &Shared, stream: &mut Stream, hello: &TunnelHello) -> Result<(), Close> {
    shared.verify_certificate(stream, hello.from)?;
    let us = shared.us();
    if hello.cluster_id.is_empty() || hello.cluster_id != us.cluster_id {
        return Err(Close::Hello("the tunnel comes from another cluster"));
    }
    stream.write_all(&HelloResponse::new(&us, None).encode()).await?;
    Ok(stream.flush().await?)
}
