//! The options that say how to reach a bucket. Keys have none, because other users can see a command line.

use clap::Args;
use tidemark_store::{SharedStore, StoreConfig};

use crate::failure::Failure;

const HEADING: &str = "Buckets";

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct StoreOptions {
    /// The server of an s3:// URL [default: AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    s3_endpoint: Option<String>,
    /// The bucket's region [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION", help_heading = HEADING)]
    s3_region: Option<String>,
    /// Where the keys come from: `auto` takes AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or the identity of a pod, and
    /// `instance` asks the machine's metadata service [default: auto]
    #[arg(long, value_name = "SOURCE", help_heading = HEADING)]
    s3_credentials: Option<String>,
    /// A PEM file with the CAs of the server [default: AWS_CA_BUNDLE, or those of the operating system]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    s3_ca_file: Option<String>,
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
            ..StoreConfig::default()
        }
    }

    /// Checks the settings and returns the store at `url`. It sends no request.
    pub(crate) fn open(&self, url: &str) -> Result<SharedStore, Failure> {
        Ok(tidemark_store::open(&self.config(url))?)
    }
}
