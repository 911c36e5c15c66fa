//! `tidemark cert show`.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use clap::Args;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde::Serialize;
use serde_json::json;
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::files;
use crate::{failure::Failure, output, time};

const DAY_MS: i64 = 86_400_000;

const EXAMPLES: &str = r#"Examples:
  tidemark cert show certs
  tidemark cert show /etc/tidemark/server.pem
  tidemark cert show certs --json | jq 'select(.days_left < 30)'

With --json, a line per certificate; `days_left` is negative once it has expired:
  {"file":"certs/a/server.pem","subject":"CN=a","issuer":"CN=…","hosts":["a"],"expires":"2030-01-01T00:00:00Z","days_left":729}"#;

/// Lists certificates with their subjects, issuers and expiry
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Show {
    /// A PEM file, or a directory with .pem files in it or in its folders
    path: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Summary {
    file: String,
    subject: String,
    issuer: String,
    hosts: Vec<String>,
    expires: String,
    days_left: i64,
}

impl Show {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut rows = Vec::new();
        for file in if self.path.is_dir() { pem_files(&self.path, true)? } else { vec![self.path.clone()] } {
            for der in CertificateDer::pem_slice_iter(files::read(&file)?.trim_start_matches('\u{feff}').as_bytes()) {
                let summary = der.ok().and_then(|der| summarize(&file, &der));
                let summary =
                    summary.ok_or_else(|| Failure::new(format!("{} has a damaged certificate", file.display())))?;
                let days_left =
                    if summary.days_left < 0 { "expired".to_owned() } else { summary.days_left.to_string() };
                rows.push((
                    json!(summary),
                    [summary.file, summary.subject, summary.issuer, days_left, summary.hosts.join(",")],
                ));
            }
        }
        if rows.is_empty() {
            return Err(Failure::new(format!("{} contains no certificate in PEM format", self.path.display())));
        }
        Ok(output::list(self.json, ["FILE", "SUBJECT", "ISSUER", "DAYS LEFT", "HOSTS"], rows)?)
    }
}

fn pem_files(dir: &Path, with_folders: bool) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for entry in dir.read_dir().map_err(|cause| Failure::new(format!("cannot read {}: {cause}", dir.display())))? {
        let path = entry?.path();
        if with_folders && path.is_dir() {
            files.extend(pem_files(&path, false)?);
        } else if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("pem")) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn summarize(file: &Path, der: &[u8]) -> Option<Summary> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let names = certificate.subject_alternative_name().ok()?;
    let expires_ms = certificate.validity().not_after.timestamp().saturating_mul(1000);
    Some(Summary {
        file: file.display().to_string(),
        subject: certificate.subject().to_string(),
        issuer: certificate.issuer().to_string(),
        hosts: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
        expires: time::format(expires_ms),
        days_left: (expires_ms - time::now_ms()).div_euclid(DAY_MS),
    })
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    }
}
