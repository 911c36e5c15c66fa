//! Decides whether a peer's certificate is accepted. `diagnosis` explains a refusal.
//!
//! A certificate is accepted if webpki finds a path to a trusted CA, or if the truststore holds it byte for byte. In
//! both cases its validity period, its extended key usage and its host name count, and the peer must sign the handshake
//! with its key.

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use webpki::{EndEntityCert, KeyUsage};

use crate::{Refusal, Role, Trust, certificate::Certificate, diagnosis, trusted};

/// Verifies the certificates of servers and of clients. Run the handshake in [`explained`](crate::explained) to get
/// the cause of a refusal.
#[derive(Debug)]
pub struct Verifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
    /// Whether a server's certificate must have the host name. The default is true.
    pub checks_host: bool,
    /// Whether a client must present a certificate. The default is true.
    pub requires_client: bool,
    /// Whether a client only has to prove that it has its key, because the caller verifies the chain later.
    pub defers_client: bool,
}

impl Verifier {
    /// Returns when the first CA above a certificate expires, in milliseconds since 1970. `chain` begins with that certificate.
    /// A CA in the truststore takes the place of one in the chain, and a CA that neither has does not count.
    #[doc(hidden)]
    pub fn issuers_end_ms(&self, chain: &[CertificateDer<'_>]) -> Option<i64> {
        const DEPTH_MAX: usize = 8;
        let parsed = Vec::from_iter(chain.iter().filter_map(|der| Certificate::parse(der)));
        let mut current = Certificate::parse(chain.first()?)?;
        let mut ends_s = Vec::new();
        while current.issuer != current.subject && ends_s.len() < DEPTH_MAX {
            let sent =
                || parsed.iter().find(|one| one.subject == current.issuer).and_then(|one| Certificate::parse(one.der));
            let trusted =
                self.trust.certificates.issuer_of(&current).or_else(|| self.trust.chain_only.issuer_of(&current));
            let Some(issuer) = trusted.or_else(sent) else { break };
            ends_s.push(issuer.x509.validity().not_after.timestamp());
            current = issuer;
        }
        ends_s.into_iter().min().map(|seconds| seconds.saturating_mul(1000))
    }

    /// Uses the signature algorithms of the provider.
    pub fn new(trust: Trust, provider: &CryptoProvider) -> Self {
        Self {
            trust,
            algorithms: provider.signature_verification_algorithms,
            checks_host: true,
            requires_client: true,
            defers_client: false,
        }
    }

    /// Verifies a chain, but neither its host name nor that the peer has its key.
    ///
    /// # Errors
    /// The chain is not trusted, or not valid at this time and for this role.
    pub fn verify_chain(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        self.trust.revoked.check(issuers.iter().chain([own]))?;
        if let Some(own) = self.trusted_as_itself(own).or_else(|| self.trusted_version_1(own)) {
            return trusted::verify(&own, role, now);
        }
        let usage = if role == Role::Server { KeyUsage::server_auth() } else { KeyUsage::client_auth() };
        let verified = EndEntityCert::try_from(own).and_then(|own| {
            own.verify_for_usage(self.algorithms.all, &self.trust.roots.roots, issuers, now, usage, None, None)
                .map(drop)
        });
        verified.map_err(|error| diagnosis::chain(&error, (own, issuers), &self.trust, role, now))
    }

    /// Checks a chain only against the revocation lists.
    ///
    /// # Errors
    /// One of its certificates is revoked.
    pub fn check_revocations(&self, chain: &[CertificateDer<'_>]) -> Result<(), Refusal> {
        self.trust.revoked.check(chain.iter())
    }

    fn trusted_as_itself<'a>(&self, own: &'a CertificateDer<'a>) -> Option<Certificate<'a>> {
        self.trust.holds(own).then(|| Certificate::parse(own)).flatten()
    }

    fn leniently<'a>(&self, own: &'a CertificateDer<'a>) -> Option<Certificate<'a>> {
        self.trust.is_lenient.then(|| Certificate::parse(own)).flatten()
    }

    /// `openssl x509 -req` has made such certificates until OpenSSL 3.2, and webpki refuses them.
    fn trusted_version_1<'a>(&self, own: &'a CertificateDer<'a>) -> Option<Certificate<'a>> {
        let own = self.leniently(own).filter(|own| !own.is_version_3())?;
        let issuer = self.trust.certificates.issuer_of(&own)?;
        let vouches = issuer.may_issue() && matches!(issuer.x509.name_constraints(), Ok(None));
        (vouches && own.is_signed_by(issuer.x509.public_key().raw)).then_some(own)
    }

    fn verify_host(&self, own: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Refusal> {
        // The operator has chosen this certificate, so no CA and none of its name constraints vouch for the CN.
        let by_common_name = self.trusted_as_itself(own).or_else(|| self.leniently(own)).filter(|own| !own.has_hosts());
        let verified = match &by_common_name {
            Some(own) if own.common_name().is_some_and(|name| name.eq_ignore_ascii_case(&host.to_str())) => Ok(()),
            Some(_) => Err(CertificateError::NotValidForName.into()),
            None => ParsedCertificate::try_from(own).and_then(|own| verify_server_name(&own, host)),
        };
        verified.map_err(|error| diagnosis::host(error, own, host, by_common_name.is_some()))
    }

    fn verify_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
        is_tls13: bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = if self.defers_client || self.trust.is_lenient {
            Certificate::parse(own)
        } else {
            self.trusted_as_itself(own)
        };
        let verified = match (parsed.filter(|own| !own.is_version_3()), is_tls13) {
            (None, true) => verify_tls13_signature(message, own, signature, &self.algorithms),
            (None, false) => verify_tls12_signature(message, own, signature, &self.algorithms),
            (Some(own), _) => trusted::verify_signature(message, &own, signature, &self.algorithms, is_tls13),
        };
        verified.map_err(|error| diagnosis::signature(error, own).report())
    }
}

/// The two traits of rustls have these methods in common.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify_signature(message, own, signature, false)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify_signature(message, own, signature, true)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(own, issuers, Role::Server, now).map_err(Refusal::report)?;
        if self.checks_host {
            self.verify_host(own, host).map_err(Refusal::report)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.issuers
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.defers_client {
            self.trust.revoked.check(issuers.iter().chain([own])).map_err(Refusal::report)?;
        } else {
            self.verify_chain(own, issuers, Role::Client, now).map_err(Refusal::report)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}
