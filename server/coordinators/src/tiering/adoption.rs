//! Makes a restored or copied cluster the owner of the generations that it comes from.
//!
//! An original that is quiet or stopped cannot be told from one that is gone. The adoption is therefore written into the
//! markers, where the original finds it before either cluster deletes anything.

use std::time::Duration;

use tidemark_wire::slice::{POINTS_FOLDER, generation_folder};
use tokio::time::{Instant, sleep};

use super::{
    Tiering,
    generation::{ADOPTED, MARKER, SHARED, adopted_by, marker},
    tiering::{Result, TieringError},
};
use crate::metadata::{Generations, Image, MetadataRecord, RemoteRecord};

/// Right after a restore, the cluster has not drawn its generation yet.
const GENERATION_WAIT: Duration = Duration::from_secs(15);

impl Tiering {
    /// Marks the earlier generations, and returns the records that complete the adoption as a function of the image.
    #[doc(hidden)]
    pub async fn plan_adoption(&self, is_checked: bool) -> Result<impl FnOnce(&Image) -> Vec<MetadataRecord> + use<>> {
        let deadline = Instant::now() + GENERATION_WAIT;
        let known = loop {
            match self.confirm().await {
                Err(TieringError::Changing) if Instant::now() < deadline => sleep(self.tick()).await,
                confirmed => break confirmed?,
            }
        };
        if is_checked {
            self.look_for_other_cluster(&known).await?;
        }

        for generation in known.foreign() {
            self.store.put(&marker(*generation), adopted_by(known.current).into()).await?;
        }
        let adopted_ms = self.clock.wall_ms();
        Ok(move |image: &Image| {
            let now = &image.remote().generations;
            if now.current != known.current || now.foreign().is_empty() {
                return Vec::new();
            }
            vec![MetadataRecord::Remote(RemoteRecord::Generations(Generations { adopted_ms, ..now.clone() }))]
        })
    }

    /// Fails if the store shows that another cluster may need the earlier generations.
    async fn look_for_other_cluster(&self, known: &Generations) -> Result {
        let own = self.store.list(&generation_folder(known.current)).await?.objects;
        let began_ms = own.iter().find(|object| object.name == MARKER).map_or(0, |marker| marker.written_ms);
        for generation in known.foreign() {
            let (folder, text) = (generation_folder(*generation), self.read_if_present(&marker(*generation)).await?);
            let points = self.list_below(format!("{folder}/{POINTS_FOLDER}")).await?;
            let sign = if text == SHARED {
                "has also used"
            } else if text.starts_with(ADOPTED.as_bytes()) && known.all().all(|own| text != adopted_by(own)) {
                "has adopted"
            } else if points.iter().any(|object| object.written_ms > began_ms) {
                "has written a recovery point, after this copy was made, to"
            } else {
                continue;
            };
            return Err(TieringError::Other(format!(
                "another cluster {sign} {}/{folder}, so it may still be running and would lose its history; if it is gone for \
                 good, add --force",
                self.store.url()
            )));
        }
        Ok(())
    }
}
