//! An edge without a broker, which sends whatever its caller likes, as a stolen one could.

use std::time::Duration;

use crate::{
    config::CORE,
    error::Result,
    host::Wire,
    key::{Sealer, StoredKey},
    message::{Hello, ask, encode},
    mux::{Mux, Side, UnreadBudget},
    tls,
    token::Token,
};

const TIMEOUT_MS: u64 = 100_000;

/// A link for tests. It ends when this is dropped.
#[doc(hidden)]
pub struct Visitor {
    mux: Mux,
    _first: tidemark_system::Mutex<Wire>,
}

impl Visitor {
    /// Joins over a connection to the port for edges, as an edge that needs this version of the protocol.
    pub async fn join(wire: Wire, token: &Token, version_min: u32) -> Result<Self> {
        let sealer = Sealer(token.secret.clone());
        let wire = tls::connect(wire, CORE, &token.core_pin, StoredKey::generate(&sealer)?.open(&sealer)?).await?;
        let (name, secret) = (token.name.clone(), Some(token.secret.expose().to_owned()));
        let wire = ask(wire, encode(&Hello { version_min, name, secret, timeout_ms: TIMEOUT_MS, ..Hello::default() }))
            .await?
            .wire;
        let (mux, first) =
            Mux::start(wire, Side::Edge, Duration::from_millis(TIMEOUT_MS), UnreadBudget::new(usize::MAX));
        Ok(Self { mux, _first: tidemark_system::Mutex::new(first) })
    }

    /// Opens a stream with any header.
    pub async fn open(&self, header: &serde_json::Value) -> Result<Wire> {
        Ok(ask(self.mux.open(None)?, encode(header)).await?.wire)
    }
}
