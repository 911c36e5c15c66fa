//! Ends a user's connection when its login ends, and keeps a tenant within its part of a protocol's connections.

use std::net::IpAddr;

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::ClientError;

use crate::{Actor, LoginRefusal, Logins, Protocol, log_in};

/// Resolves with the reason when a login has ended.
#[doc(hidden)]
pub type LoginEnd = BoxFuture<'static, &'static str>;

/// Takes the principal whose credential has been checked since this was made. It returns nothing for an anonymous caller.
#[doc(hidden)]
pub type LoginWatch = Box<dyn FnOnce(&str) -> Option<LoginEnd> + Send>;

/// A user who has logged in.
#[doc(hidden)]
pub struct OpenLogin {
    pub actor: Actor,
    pub expires_ms: Option<i64>,
    /// The connection must end when this resolves. Until then, it counts against the user's tenant.
    pub ended: Option<LoginEnd>,
}

impl Protocol {
    /// Like [`log_in`], for a connection that stays open.
    #[doc(hidden)]
    pub async fn open_login(
        &self,
        logins: &dyn Logins,
        (user, password): (&str, &[u8]),
        address: IpAddr,
    ) -> Result<OpenLogin, LoginRefusal> {
        let broker = &self.cluster.broker;
        let watch = broker.watch_login();
        let (actor, expires_ms) = log_in(logins, user, password, address).await?;
        let mut ended = watch(&actor.principal);
        if let Some(tenant) = broker.tenant_of(actor.user()) {
            // This connection already has a place.
            let free = self.places.get().map_or(usize::MAX, |places| places.available_permits() + 1);
            let cause = format!("the tenant {tenant} has its part of the connections");
            let place = self.tenants.take(tenant, 1, free);
            let place = place.ok_or_else(|| {
                LoginRefusal::Unavailable(ClientError::Connect { address: self.name.to_owned(), cause })
            })?;
            ended = ended.map(|ended| ended.inspect(move |_| drop(place)).boxed());
        }
        Ok(OpenLogin { actor, expires_ms, ended })
    }
}
