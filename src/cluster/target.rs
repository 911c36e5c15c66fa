//! Selects the cluster that a command works on: a local one, or one at a bootstrap address.

use std::path::{Path, PathBuf};

use clap::Args;
use tidemark_client::{Admin, Client};
use tidemark_operations::health::ClusterState;

use super::local::LocalCluster;
use crate::{
    connect::{Bootstrap, reach},
    failure::Failure,
    output,
};

const DIR: &str = "tidemark-cluster";
/// Why a broker can hold replicas that the metadata does not list.
pub(super) const WHY_HIDDEN: &str = "their topics have just been created or deleted, or you may not describe them";

/// Without options, the target is `./tidemark-cluster` if it exists, and otherwise 127.0.0.1:9092.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// The directory of a local cluster from `tidemark cluster up` [default: tidemark-cluster, if it exists]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Target {
    /// Returns the local cluster if it is the target. This includes the case that the bootstrap addresses are its
    /// brokers, as in the export line that `cluster up` prints.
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

    /// Returns the state for a command that plans by it, and so must see all brokers.
    pub async fn state(&self) -> Result<(Admin, ClusterState), Failure> {
        let client = self.client().await?;
        let state = ClusterState::query(&client.admin(), &client.with_own_connections().admin()).await?;
        if state.is_denied {
            return Err(Failure::new("the command needs the permission Describe on the cluster")
                .next("use an administrator's --client-config"));
        } else if state.hidden_replicas > 0 {
            output::note(&format!("warning: {} replicas are left out, because {WHY_HIDDEN}", state.hidden_replicas));
        }
        Ok((client.admin(), state))
    }

    pub async fn client(&self) -> Result<Client, Failure> {
        match self.local()? {
            Some(cluster) => {
                let mut config = cluster.client_config()?;
                let given = self.bootstrap.config();
                // The brokers that the user has named come first, because another one may hang.
                config.bootstrap.sort_by_key(|address| !given.bootstrap.contains(address));
                // An identity from --client-config takes precedence over the cluster's super user.
                if cluster.is_secure() && given.security().uses_tls() && self.bootstrap.is_among(&cluster.bootstrap()) {
                    config = config.with_security(given.security().clone());
                }
                let client = reach(config, || cluster.missing_majority()).await;
                client.map_err(|failure| cluster.missing_majority().unwrap_or(failure))
            }
            None => self.bootstrap.client().await,
        }
    }
}
