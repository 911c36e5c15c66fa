//! `tidemark cert describe`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use serde_json::json;
use tidemark_authority::aliases::hosts_of;
use tidemark_properties::{placeholders::read_file, shown_path};
use tidemark_tls::{Password, Store, StoreError};
use x509_parser::parse_x509_certificate;

use crate::{failure::Failure, output, time};

/// The endings of the files that are read in a directory.
const EXTENSIONS: [&str; 7] = ["pem", "crt", "cer", "der", "p12", "pfx", "jks"];
const DAY_MS: i64 = 86_400_000;

const EXAMPLES: &str = r#"Examples:
  tidemark cert describe certs
  tidemark cert describe /etc/tidemark/server.pem
  tidemark cert describe keystore.p12 --password-file password.txt
  tidemark cert describe certs --json | jq 'select(.days_left < 30)'

With --json, a line per certificate; `days_left` is negative once it has expired:
  {"file":"certs/a/server.pem","subject":"CN=a","issuer":"CN=…","hosts":["a"],"expires":"2030-01-01T00:00:00Z","days_left":729,"defects":[]}"#;

/// Lists certificates with their subjects, issuers and expiry, and warns of weak or outdated ones
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// A PEM, DER, PKCS12 or JKS file, or a directory with such files in it or in its folders
    path: PathBuf,
    /// A file whose first line is the password of the PKCS12 files
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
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
    defects: Vec<String>,
}

impl Describe {
    pub(super) fn run(self) -> Result<(), Failure> {
        let password = self.password_file.as_deref().map(read_file).transpose().map_err(Failure::new)?;
        let password = password.as_deref().map(String::from_utf8_lossy);
        let password = password.as_deref().and_then(|text| text.trim_start_matches('\u{feff}').lines().next());
        let (mut rows, mut warnings, is_dir) = (Vec::new(), Vec::new(), self.path.is_dir());
        for file in if is_dir { files(&self.path, true)? } else { vec![self.path.clone()] } {
            let store = Store::file("", &file).with_passwords([Password::new("--password-file", password)]);
            let certificates = match store.read().and_then(|content| content.certificates()) {
                Ok(certificates) => certificates,
                Err(StoreError { path, problem, .. }) => {
                    let message = format!("{}: {problem}", path.unwrap_or_default());
                    if !is_dir || has_extension(&file, &EXTENSIONS[..1]) {
                        return Err(Failure::new(message));
                    }
                    output::note(&format!("warning: skipped {message}"));
                    continue;
                }
            };
            for der in certificates {
                let summary = summarize(&file, &der)
                    .ok_or_else(|| Failure::new(format!("{} has a damaged certificate", file.display())))?;
                warnings.extend(summary.defects.iter().map(|defect| format!("warning: {}: {defect}", summary.file)));
                let days_left =
                    if summary.days_left < 0 { "expired".to_owned() } else { summary.days_left.to_string() };
                rows.push((
                    json!(summary),
                    [summary.file, summary.subject, summary.issuer, days_left, summary.hosts.join(",")],
                ));
            }
        }
        if rows.is_empty() {
            return Err(Failure::new(format!("{} contains no certificate", shown_path(&self.path))));
        }
        output::list(self.json, ["FILE", "SUBJECT", "ISSUER", "DAYS LEFT", "HOSTS"], rows)?;
        warnings.iter().filter(|_| !self.json).for_each(|warning| output::note(warning));
        Ok(())
    }
}

fn files(dir: &Path, with_folders: bool) -> Result<Vec<PathBuf>, Failure> {
    let mut found = Vec::new();
    for entry in dir.read_dir().map_err(|cause| Failure::new(format!("cannot read {}: {cause}", dir.display())))? {
        let path = entry?.path();
        if with_folders && path.is_dir() {
            found.extend(files(&path, false)?);
        } else if has_extension(&path, &EXTENSIONS) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    file.extension().is_some_and(|own| extensions.iter().any(|known| own.eq_ignore_ascii_case(known)))
}

fn summarize(file: &Path, der: &[u8]) -> Option<Summary> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let expires_ms = certificate.validity().not_after.timestamp().saturating_mul(1000);
    Some(Summary {
        file: file.display().to_string(),
        subject: certificate.subject().to_string(),
        issuer: certificate.issuer().to_string(),
        hosts: hosts_of(&certificate),
        expires: time::format(expires_ms),
        days_left: (expires_ms - time::now_ms()).div_euclid(DAY_MS),
        defects: tidemark_tls::defects(der),
    })
}
