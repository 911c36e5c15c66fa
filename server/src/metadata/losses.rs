//! The losses that a cluster has recorded. `controller::losses` decides about them.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_wire::health::Loss;

use super::{FieldReader, FieldWriter};

/// The most losses of one edge, and of the cluster itself. An edge therefore cannot displace those of another.
const KEPT_MAX: usize = 512;

/// The losses by edge, each list in the order of its changes. Acknowledged ones stay, because their parts keep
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
        self.of_edge(loss.edge()).iter().find(|one| is_same(one, loss) && one.version == loss.version)
    }

    /// Whether a loss can be stored without displacing one that nobody has acknowledged.
    pub fn has_room_for(&self, loss: &Loss) -> bool {
        let of_edge = self.of_edge(loss.edge());
        of_edge.len() < KEPT_MAX || of_edge.iter().any(|one| one.is_acknowledged || is_same(one, loss))
    }

    pub(super) fn set(&mut self, loss: &Loss) {
        let of_edge = Arc::make_mut(Arc::make_mut(&mut self.0).entry(loss.edge().to_owned()).or_default());
        of_edge.retain(|one| !is_same(one, loss));
        if of_edge.len() >= KEPT_MAX {
            of_edge.remove(of_edge.iter().position(|one| one.is_acknowledged).unwrap_or(0));
        }
        of_edge.push(loss.clone());
    }
}

fn is_same(one: &Loss, other: &Loss) -> bool {
    one.id == other.id && one.site == other.site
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
