//! Keeps a tenant within its part of the bridge's pools. `tidemark_system::shares` has the rule.

use std::sync::Arc;

use axum::http::{HeaderValue, header::RETRY_AFTER};
use tidemark_gateway::MemoryBudget;
use tidemark_system::shares::{Share, Shares};

use super::Bridge;
use crate::http::{
    body::BodyLimits,
    error::{Kind, Problem},
};

/// What tenants hold of the pools that count things.
#[derive(Default)]
pub(crate) struct TenantsParts {
    /// Only a connection with a running request counts, because an idle one is closed when another needs its place.
    requests: Shares,
    pub downloads: Shares,
    pub consumers: Shares,
}

impl Bridge {
    /// Takes one of `free` things for the caller's tenant, if it has one.
    pub(crate) fn take_part(&self, pool: &Shares, free: usize, things: &str) -> Result<Option<Share>, Problem> {
        let Some(tenant) = &self.tenant else { return Ok(None) };
        pool.take(Arc::clone(tenant), 1, free).map(Some).ok_or_else(|| {
            let detail = format!("the tenant {tenant} has its part of the {things}; end one of them, or wait for that");
            Problem::new(Kind::Throttled, detail).header(RETRY_AFTER, HeaderValue::from(1))
        })
    }

    pub(crate) fn take_request(&self) -> Result<Option<Share>, Problem> {
        if self.tenant.is_none() {
            return Ok(None);
        }
        let free = self.config.connections_max.saturating_sub(self.tenants.requests.total());
        self.take_part(&self.tenants.requests, free, "running requests")
    }

    /// Returns the bridge for the tenant of a user, if that has one.
    pub(crate) fn for_user(mut self, user: &str) -> Self {
        self.tenant = self.broker.as_ref().and_then(|broker| broker.tenant_of(user));
        self
    }

    pub(crate) fn responses(&self) -> MemoryBudget {
        self.responses.for_tenant(self.tenant.clone())
    }

    pub(crate) fn bodies(&self) -> BodyLimits {
        self.bodies.for_tenant(self.tenant.clone())
    }
}
