//! Answers tiering's questions that take a client. `store` writes the recovery points.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidemark_client::{Admin, Client, ClientConfig, error::Subject};
use tidemark_messages::store_upkeep::{NoteDamageRequest, PointDifference};
use tidemark_operations::backup::records_only_in;
use tidemark_server::tiering::TieringHost;
use tidemark_store::SharedStore;

use super::probe::Probe;

pub(super) struct Host {
    pub probe: Arc<Probe>,
    pub client: ClientConfig,
    pub store: SharedStore,
}

impl TieringHost for Host {
    fn note_damage(&self, request: NoteDamageRequest) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(admin) = self.probe.admin().await
                && let Err(error) = admin
                    .send_to_controller(&request)
                    .await
                    .and_then(|response| Admin::check(Subject::Cluster, response.error_code, response.error_message))
            {
                tracing::debug!(%error, "the controller cannot be told about a damaged slice at the moment");
            }
        })
    }

    fn records_only_in(&self, generation: u64) -> BoxFuture<'_, Result<Vec<PointDifference>, String>> {
        Box::pin(async move {
            let client = Client::connect(self.client.clone()).await.map_err(|error| error.to_string())?;
            records_only_in(&client, self.store.clone(), generation, true).await.map_err(|error| error.to_string())
        })
    }
}
