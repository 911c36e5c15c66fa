//! The options that say how to reach a bucket. Keys have none, because other users can see a command line.

use std::time::Duration;

use clap::Args;
use indicatif::HumanDuration;
use tidemark_store::{Outage, Patience, SharedStore, StoreConfig, patient};

use crate::{failure::Failure, output, time};

const PATIENCE: Patience = Patience { at_first: Duration::from_secs(30), later: Duration::from_secs(15 * 60) };
/// A message does not name a longer wait than this.
const ENDLESS: Duration = Duration::from_secs(365 * 86_400);
const HEADING: &str = "Buckets";

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct StoreOptions {
    /// The bucket's server [default: from a variable such as AWS_ENDPOINT_URL, or the cloud's own]
    #[arg(long, visible_alias = "store-endpoint", value_name = "URL", help_heading = HEADING)]
    s3_endpoint: Option<String>,
    /// The bucket's region [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION", help_heading = HEADING)]
    s3_region: Option<String>,
    /// Where the keys come from: `auto` takes the cloud's usual variables or the identity of a pod, `instance` asks the
    /// machine's metadata service, and `cli` uses `az login` [default: auto]
    #[arg(long, visible_alias = "store-credentials", value_name = "SOURCE", help_heading = HEADING)]
    s3_credentials: Option<String>,
    /// A PEM file with the CAs of the server [default: AWS_CA_BUNDLE, or those of the operating system]
    #[arg(long, visible_alias = "store-ca-file", value_name = "FILE", help_heading = HEADING)]
    s3_ca_file: Option<String>,
    /// `virtual` puts the bucket into the host name [default: path]
    #[arg(long, value_name = "STYLE", help_heading = HEADING)]
    s3_addressing: Option<String>,
    /// The server-side encryption: AES256, aws:kms or aws:kms:dsse [default: that of the bucket]
    #[arg(long, value_name = "KIND", help_heading = HEADING)]
    s3_sse: Option<String>,
    /// The KMS key of that encryption
    #[arg(long, value_name = "ID", help_heading = HEADING)]
    s3_sse_kms_key_id: Option<String>,
    /// The checksum header of uploads: sha256, crc64nvme or none [default: sha256]
    #[arg(long, value_name = "KIND", help_heading = HEADING)]
    s3_checksum: Option<String>,
    /// The storage account of an az:// URL [default: AZURE_STORAGE_ACCOUNT]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    az_account: Option<String>,
    /// The JSON file with the key for a gs:// URL [default: GOOGLE_APPLICATION_CREDENTIALS]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    gs_key_file: Option<String>,
    /// How long to wait while a store is unavailable [default: 15m, or 30s for its first answer; 3s in a check, and no
    /// limit while an export follows]
    #[arg(long, value_name = "SPAN", value_parser = time::span, help_heading = HEADING)]
    store_wait: Option<Duration>,
}

impl StoreOptions {
    /// Returns the settings of the store at `url`.
    pub(crate) fn config(&self, url: &str) -> StoreConfig {
        StoreConfig {
            url: url.to_owned(),
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            credentials: self.s3_credentials.clone(),
            ca_file: self.s3_ca_file.clone(),
            addressing: self.s3_addressing.clone(),
            sse: self.s3_sse.clone(),
            sse_kms_key_id: self.s3_sse_kms_key_id.clone(),
            checksum: self.s3_checksum.clone(),
            account: self.az_account.clone(),
            key_file: self.gs_key_file.clone(),
            ..StoreConfig::default()
        }
    }

    /// Returns how long a command waits for a store that has worked before.
    pub(crate) fn wait(&self) -> Duration {
        self.store_wait.unwrap_or(PATIENCE.later)
    }

    /// Checks the settings and returns the store at `url`, which outlasts passing faults. It sends no request.
    pub(crate) fn open(&self, url: &str) -> Result<SharedStore, Failure> {
        self.open_waiting(url, None)
    }

    /// Opens the store for a command that may have its own default for `--store-wait`.
    pub(crate) fn open_waiting(&self, url: &str, default: Option<Duration>) -> Result<SharedStore, Failure> {
        let patience = self.store_wait.or(default).map_or(PATIENCE, |wait| Patience { at_first: wait, later: wait });
        Ok(patient(tidemark_store::open(&self.config(url))?, patience, report))
    }
}

fn report(outage: Outage<'_>) {
    match outage {
        Outage::Lasts(error, left) => {
            let limit = if left < ENDLESS {
                format!(", for up to {} (--store-wait)", HumanDuration(left))
            } else {
                String::new()
            };
            let cause = error.message.replace("; try again later", "");
            output::note(&format!(
                "tidemark: {cause}\n  the command waits, and tries again until the store answers{limit}"
            ));
        }
        Outage::Ended(after) => output::note(&format!("the store answers again after {}", HumanDuration(after))),
    }
}
