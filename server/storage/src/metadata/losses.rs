//! The losses that a cluster has recorded. `controller::losses` decides about them.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_wire::health::Loss;

use super::{FieldReader, FieldWriter};

/// The most losses of one edge, which therefore cannot displace those of another. It sends the rest when there is room.
const OF_EDGE_MAX: usize = 512;
/// The most losses of the cluster itself. Each queue can have one for each partition.
const OWN_MAX: usize = 100_000;

/// The losses by edge, each list sorted by site and id. Acknowledged ones stay, because their parts keep
/// reporting them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Losses(Arc<BTreeMap<String, Arc<Vec<Loss>>>>);

impl Losses {
    /// Returns all losses.
    pub fn all(&self) -> impl Iterator<Item = &Loss> {
        self.0.values().flat_map(|of_edge| of_edge.iter())
    }

    /// Returns the losses of one edge, or those of this cluster for an empty name.
    pub fn of_edge(&self, edge: &str) -> &[Loss] {
        self.0.get(edge).map_or(&[], |of_edge| of_edge)
    }

    /// Returns the stored form of a loss, if that has the same version.
    pub fn stored(&self, loss: &Loss) -> Option<&Loss> {
        let of_edge = self.of_edge(loss.edge());
        of_edge.get(place(of_edge, loss).ok()?).filter(|one| one.version == loss.version)
    }

    /// Whether a loss can be stored without displacing one that nobody has acknowledged.
    pub fn has_room_for(&self, loss: &Loss) -> bool {
        let of_edge = self.of_edge(loss.edge());
        !must_displace(of_edge, loss) || of_edge.iter().any(|one| one.is_acknowledged)
    }

    pub(super) fn set(&mut self, loss: &Loss) {
        let of_edge = Arc::make_mut(Arc::make_mut(&mut self.0).entry(loss.edge().to_owned()).or_default());
        if must_displace(of_edge, loss) {
            let oldest = of_edge.iter().enumerate().min_by_key(|(_, one)| (!one.is_acknowledged, one.at_ms));
            of_edge.remove(oldest.map_or(0, |(index, _)| index));
        }
        match place(of_edge, loss) {
            Ok(index) => of_edge[index] = loss.clone(),
            Err(index) => of_edge.insert(index, loss.clone()),
        }
    }
}

fn place(sorted: &[Loss], loss: &Loss) -> Result<usize, usize> {
    sorted.binary_search_by_key(&(&loss.site, &loss.id), |one| (&one.site, &one.id))
}

fn must_displace(of_edge: &[Loss], loss: &Loss) -> bool {
    of_edge.len() >= if loss.edge().is_empty() { OWN_MAX } else { OF_EDGE_MAX } && place(of_edge, loss).is_err()
}

pub(super) fn write(out: &mut FieldWriter, loss: &Loss) {
    [&loss.site, &loss.id, &loss.message].into_iter().for_each(|text| out.text(text));
    [loss.version, loss.records, loss.at_ms].into_iter().for_each(|number| out.long(number));
    out.flag(loss.is_acknowledged);
}

pub(super) fn read(body: &mut FieldReader<'_>) -> Option<Loss> {
    Some(Loss {
        site: body.text()?,
        id: body.text()?,
        message: body.text()?,
        version: body.long()?,
        records: body.long()?,
        at_ms: body.long()?,
        is_acknowledged: body.flag()?,
    })
}
