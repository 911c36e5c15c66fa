//! Ends an open connection once its peer's certificate is revoked, whatever protocol it carries.

use std::{io, sync::Arc};

use arc_swap::ArcSwap;
use rustls::pki_types::CertificateDer;

use super::configuration::Configuration;

/// A connection has this only if its port has revocation lists.
#[derive(Debug)]
pub(super) struct RevocationWatch {
    pub chain: Vec<CertificateDer<'static>>,
    pub current: Arc<ArcSwap<Configuration>>,
    /// The last configuration that has accepted the chain.
    pub checked: Arc<Configuration>,
}

impl RevocationWatch {
    /// Call this before each read and write.
    pub fn check(&mut self) -> io::Result<()> {
        let current = self.current.load();
        if !Arc::ptr_eq(&current, &self.checked) {
            let verdict = current.verifier.check_revocations(&self.chain);
            verdict.map_err(|refusal| io::Error::new(io::ErrorKind::PermissionDenied, refusal))?;
            self.checked = Arc::clone(&current);
        }
        Ok(())
    }
}
