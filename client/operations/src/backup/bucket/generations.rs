//! Finds the recovery points below a cluster's URL, which the original shares with its restored copies.

use tidemark_client::wire::slice::{self, POINTS_FOLDER, generation_folder};
use tidemark_store::{SharedStore, below};

use super::folder::Folder;
use crate::{
    backup::Manifest,
    error::{Result, refused},
};

/// A copy whose newest point is more than this ahead of the original's may have taken its place.
const LEAD_MS_MAX: i64 = 10 * 60 * 1000;

pub(super) fn parse_generation(folder: &str) -> Option<u64> {
    u64::from_str_radix(folder, 16).ok().filter(|generation| generation_folder(*generation) == folder)
}

pub(super) fn points_folder(cluster: &SharedStore, generation: u64) -> Folder {
    Folder(below(cluster, &slice::points_folder(generation)))
}

/// Splits `URL/GENERATION/points` into the cluster's URL and the generation. Any other URL stays whole.
pub fn split_points_url(url: &str) -> (&str, Option<u64>) {
    let split = || {
        let (cluster, folder) =
            url.trim_end_matches('/').strip_suffix(POINTS_FOLDER)?.strip_suffix('/')?.rsplit_once('/')?;
        Some((cluster, Some(parse_generation(folder)?)))
    };
    split().unwrap_or((url, None))
}

struct Generation {
    folder: Folder,
    /// This is `None` if all its manifests are damaged.
    newest: Option<Manifest>,
}

impl Generation {
    fn is_owner(&self) -> bool {
        self.newest.as_ref().is_some_and(|newest| newest.catalog.is_owner == Some(true))
    }

    fn time_ms(&self) -> i64 {
        self.newest.as_ref().map_or(i64::MAX, |newest| newest.time_ms)
    }

    /// Whether this one is only a rehearsal beside an original. With the same cluster id, it can also be the original itself in a new
    /// folder, so it must not be ahead at all.
    fn is_rehearsal_of(&self, original: &Self) -> bool {
        let [own_id, original_id] = [self, original].map(|one| one.newest.as_ref().map(|newest| &newest.cluster_id));
        let lead_ms_max = if own_id == original_id { 0 } else { LEAD_MS_MAX };
        original.is_owner() && !self.is_owner() && self.time_ms().saturating_sub(original.time_ms()) <= lead_ms_max
    }

    fn describe(&self, format_time: fn(i64) -> String) -> String {
        let (url, role) =
            (self.folder.0.url(), if self.is_owner() { "original" } else { "restored copy or successor" });
        match &self.newest {
            Some(newest) => format!(
                "{url} (cluster {}, newest point of {}, {role})",
                newest.cluster_id,
                format_time(newest.time_ms)
            ),
            None => format!("{url} (all points are damaged)"),
        }
    }
}

/// Returns the points that the user must mean, and a sentence for each other generation with points.
pub(super) async fn choose(
    cluster: &SharedStore,
    generations: Vec<u64>,
    format_time: fn(i64) -> String,
) -> Result<(Folder, Vec<String>)> {
    let mut all = Vec::new();
    for generation in generations {
        let folder = points_folder(cluster, generation);
        let numbers = folder.numbers().await?;
        if !numbers.is_empty() {
            all.push(Generation { newest: folder.newest(&numbers).await?.map(|newest| newest.manifest), folder });
        }
    }
    all.sort_by_key(|one| (!one.is_owner(), std::cmp::Reverse(one.time_ms())));
    let Some((first, others)) = all.split_first() else {
        return Err(refused(
            format!("{} belongs to a cluster, but has no recovery point", cluster.url()),
            "check that cluster's tidemark.remote.recovery.ms, or name the URL of a backup",
        ));
    };
    if others.iter().all(|other| other.is_rehearsal_of(first)) {
        let note = |other: &Generation| format!("the points in {} are passed over", other.describe(format_time));
        return Ok((first.folder.clone(), others.iter().map(note).collect()));
    }
    let lines = Vec::from_iter(all.iter().map(|one| one.describe(format_time))).join("\n  ");
    Err(refused(
        format!("{} has the recovery points of several clusters:\n  {lines}", cluster.url()),
        "name one of these URLs",
    ))
}
