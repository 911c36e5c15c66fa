//! Gives each tenant a fair part of a pool.
//!
//! A tenant gets more only while it would hold no more than is free now. One tenant thus takes at most half of a pool, the
//! next at most half of the rest, and a pool that tenants alone use keeps room for one that has nothing yet.

use std::{collections::BTreeMap, sync::Arc};

use crate::Mutex;

/// Whether a tenant that holds `held` may take `more` from a pool of which `free` is left. Its first part may have any size.
pub fn is_fair(held: usize, more: usize, free: usize) -> bool {
    held == 0 || held.saturating_add(more) <= free
}

/// What the tenants hold of one pool. Clones share the counts.
#[derive(Debug, Clone, Default)]
pub struct Shares(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    by_tenant: BTreeMap<Arc<str>, usize>,
    total: usize,
}

/// A part of a pool that a tenant holds until this is dropped.
#[derive(Debug)]
pub struct Share {
    shares: Shares,
    tenant: Arc<str>,
    amount: usize,
}

impl Shares {
    /// Returns a part of size 0.
    pub fn empty(&self, tenant: Arc<str>) -> Share {
        Share { shares: self.clone(), tenant, amount: 0 }
    }

    /// Returns a part, unless the tenant has its fair one already.
    pub fn take(&self, tenant: Arc<str>, amount: usize, free: usize) -> Option<Share> {
        let mut share = self.empty(tenant);
        share.resize(amount, free).then_some(share)
    }

    /// Returns what all tenants hold together.
    pub fn total(&self) -> usize {
        self.0.lock().total
    }
}

impl Share {
    /// Changes the size, and returns false if that would be unfair. Shrinking always succeeds.
    pub fn resize(&mut self, amount: usize, free: usize) -> bool {
        let mut counts = self.shares.0.lock();
        let held = counts.by_tenant.get(&self.tenant).copied().unwrap_or(0);
        let is_only_part = held == self.amount;
        if amount > self.amount && !is_only_part && !is_fair(held, amount - self.amount, free) {
            return false;
        }
        match held - self.amount + amount {
            0 => drop(counts.by_tenant.remove(&self.tenant)),
            now => drop(counts.by_tenant.insert(self.tenant.clone(), now)),
        }
        counts.total = counts.total - self.amount + amount;
        self.amount = amount;
        true
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_leaves_room_for_the_next() {
        let shares = Shares::default();
        let fill =
            |tenant: &str| Vec::from_iter(std::iter::from_fn(|| shares.take(tenant.into(), 1, 16 - shares.total())));
        let first = fill("a");
        let others = ["b", "c", "d"].map(fill);
        assert_eq!((first.len(), others.each_ref().map(Vec::len)), (8, [4, 2, 1]));
        drop(first);
        assert_eq!(fill("b").len(), 3);
        assert_eq!(shares.total(), 7);
    }

    #[test]
    fn a_single_part_may_fill_the_pool() {
        let shares = Shares::default();
        let mut only = shares.take("a".into(), 10, 100).unwrap();
        assert!(only.resize(100, 90));
        assert!(shares.take("a".into(), 1, 0).is_none());
    }
}
