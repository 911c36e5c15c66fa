//! Reloads certificates when their files change, and reports how long they remain valid.

use std::{sync::Arc, time::Duration};

use tidemark_tls::{Role, StoreError};

use crate::{
    auth::Certificate,
    config::SecurityConfig,
    metrics::{Gauge, Registry},
    os::{clock::Clock, network::TlsContext},
    transport::PeerName,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DAY_MS: i64 = 86_400_000;
/// A warning is logged when fewer than this many days remain.
const WARNING_DAYS: [i64; 4] = [0, 1, 7, 30];
const RENEWAL: &str = "replace the keystore file, or restore the link if a core issues the certificate";

/// Watches the certificate of one port.
#[derive(Debug)]
pub struct CertificateWatch {
    listener: String,
    context: Arc<TlsContext>,
    /// The name that a new certificate of the port for brokers must have.
    required_name: Option<PeerName>,
    certificate: Certificate,
    /// When the first CA above the certificate expires.
    issuers_end_ms: Option<i64>,
    days_left: Gauge,
    files_usable: Gauge,
    last_warning: Option<i64>,
    last_error: Option<StoreError>,
}

impl CertificateWatch {
    /// Returns a watch for each port that uses TLS.
    pub fn all(config: &SecurityConfig, registry: &Registry) -> Vec<Self> {
        let clients = config.listeners.iter().map(|listener| (listener.name.as_str(), &listener.security));
        let gateways: Vec<_> =
            config.gateways().map(|(kind, security)| (kind.name().to_uppercase(), security)).collect();
        let clients = clients.chain(gateways.iter().map(|(name, security)| (name.as_str(), *security)));
        let clients = clients.filter_map(|(name, security)| Some((name, &security.tls.as_ref()?.context, None)));
        let ports = clients.chain(config.peers.iter().map(|tls| ("RAFT", &tls.context, Some(tls.name))));
        let help = "whole days until the certificate of a listener or a CA above it expires; negative after that";
        let watches = ports.filter_map(|(listener, context, required_name)| {
            let usable_help = "1 unless a changed keystore, truststore or revocation list of a listener is unusable";
            let files_usable =
                registry.gauge("tidemark_certificate_files_usable", usable_help, &[("listener", listener)]);
            files_usable.set(1);
            Some(Self {
                listener: listener.to_owned(),
                context: context.clone(),
                required_name,
                certificate: Certificate::parse(&context.certificate())?,
                issuers_end_ms: context.issuers_end_ms(),
                days_left: registry.gauge("tidemark_certificate_expiry_days", help, &[("listener", listener)]),
                files_usable,
                last_warning: None,
                last_error: None,
            })
        });
        watches.collect()
    }

    /// Reports defects and the expiry at once, and returns the task that keeps watching.
    pub fn start(mut self, clock: Clock) -> impl Future<Output = ()> {
        self.report_defects(clock.wall_ms());
        self.report_expiry(clock.wall_ms());
        async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                self.reload(clock.wall_ms());
                self.report_expiry(clock.wall_ms());
            }
        }
    }

    fn reload(&mut self, now_ms: i64) {
        let mut new = None;
        let result = self.context.reload(now_ms, |der| self.check(der).map(|certificate| new = Some(certificate)));
        self.files_usable.set(result.is_ok().into());
        let (listener, is_reloaded) = (&self.listener, new.is_some() || matches!(result, Ok(true)));
        if let Some(new) = new {
            if (&new.subject, &new.dns_names) != (&self.certificate.subject, &self.certificate.dns_names) {
                let (subject, names) = (&new.subject, &new.dns_names);
                tracing::warn!(
                    listener,
                    subject,
                    ?names,
                    "the new certificate has different names; clients may reject it"
                );
            }
            self.certificate = new;
        }
        if is_reloaded {
            (self.issuers_end_ms, self.last_warning) = (self.context.issuers_end_ms(), None);
            tracing::info!(listener, "certificates reloaded");
            self.report_defects(now_ms);
        }
        if let Err(error) = &result
            && self.last_error.as_ref().is_none_or(|last| cause(last) != cause(error))
        {
            tracing::warn!(listener, %error, "cannot reload the certificates; the previous ones stay in use");
        }
        self.last_error = result.err();
    }

    fn check(&self, der: &[u8]) -> Result<Certificate, String> {
        let certificate = Certificate::parse(der).ok_or("the certificate cannot be parsed")?;
        match self.required_name {
            Some(required)
                if !certificate
                    .dns_names
                    .iter()
                    .any(|name| PeerName::parse_own(name, required.broker_id) == Some(required)) =>
            {
                Err(format!("the certificate does not have the name {required}"))
            }
            _ => Ok(certificate),
        }
    }

    /// The port serves all the same, because its peers may be less strict, or may trust this very certificate.
    fn report_defects(&self, now_ms: i64) {
        let roles = if self.required_name.is_some() { &[Role::Server, Role::Client][..] } else { &[Role::Server] };
        let early = self.context.validity_problem(now_ms).filter(|_| now_ms < self.certificate.not_before_ms);
        for problem in early.into_iter().chain(self.context.warnings(roles, now_ms)) {
            tracing::warn!(listener = self.listener, problem, "check the keystore");
        }
    }

    fn report_expiry(&mut self, now_ms: i64) {
        let of_issuer = self.issuers_end_ms.filter(|end_ms| *end_ms <= self.certificate.not_after_ms);
        let days_left = (of_issuer.unwrap_or(self.certificate.not_after_ms) - now_ms).div_euclid(DAY_MS);
        let listener = &self.listener;
        self.days_left.set(days_left);
        let warning = WARNING_DAYS.into_iter().find(|days| days_left < *days);
        match warning.filter(|_| warning != self.last_warning) {
            Some(_) if of_issuer.is_some() => {
                let state = if days_left < 0 { "has expired" } else { "expires soon" };
                tracing::warn!(
                    listener,
                    days_left,
                    "the CA of the certificate {state}; `tidemark cert rotate` replaces it"
                );
            }
            Some(0) => tracing::error!(listener, "the certificate has expired; {RENEWAL}"),
            Some(_) => tracing::warn!(listener, days_left, "the certificate expires soon; {RENEWAL}"),
            None => {}
        }
        self.last_warning = warning;
    }
}

/// Leaves out the time of day, with which the same error would be logged every second.
fn cause(error: &StoreError) -> (&str, Option<&str>) {
    (&error.key, error.problem.split("clock shows").next())
}
