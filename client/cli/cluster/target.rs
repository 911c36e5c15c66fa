//! Which cluster a command is about: one of this machine, or any other.

use std::path::{Path, PathBuf};

use clap::Args;
use tidemark_client::Client;

use super::local::LocalCluster;
use crate::{
    connect::{Bootstrap, reach},
    failure::Failure,
};

const DIR: &str = "tidemark-cluster";

/// A cluster. Without any of these: that of ./tidemark-cluster if there is one, else that of 127.0.0.1:9092.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// A cluster on this machine, made by `tidemark cluster up` [default: tidemark-cluster, if it is there]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Target {
    /// The cluster of this machine, if it is that. It still is where its brokers are named, as `cluster up` tells people to.
    pub fn local(&self) -> Result<Option<LocalCluster>, Failure> {
        let load = |dir: &Path| LocalCluster::load(&std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf()));
        let nearest = Path::new(DIR);
        match &self.dir {
            Some(dir) => load(dir).map(Some),
            None if self.bootstrap.is_given() => {
                Ok(load(nearest).ok().filter(|cluster| self.bootstrap.is_among(&cluster.bootstrap())))
            }
            None if LocalCluster::exists(nearest) => load(nearest).map(Some),
            None => Ok(None),
        }
    }

    /// A client of it.
    pub async fn client(&self) -> Result<Client, Failure> {
        match self.local()? {
            Some(cluster) => {
                let mut config = cluster.client_config()?;
                // An identity from --client-config takes precedence over the cluster's super user.
                let given = self.bootstrap.config();
                if cluster.is_secure() && given.security().uses_tls() && self.bootstrap.is_among(&cluster.bootstrap()) {
                    config = config.with_security(given.security().clone());
                }
                let client = reach(config, || cluster.silence()).await;
                client.map_err(|failure| cluster.silence().unwrap_or(failure))
            }
            None => self.bootstrap.client().await,
        }
    }
}
