//! Follows a login until it ends, and says for which tenant a user acts.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidemark_wire::tenancy::PAYER_PREFIX;

use super::BrokerServices;
use crate::{
    auth::{Principal, Standing},
    metadata::Image,
};

/// The metadata from before a credential is checked. A later moment would miss a deletion during the check.
#[doc(hidden)]
#[derive(Debug)]
pub struct LoginWatch {
    broker: Arc<BrokerServices>,
    image: Arc<Image>,
}

impl LoginWatch {
    /// Returns a future with the reason why the login has ended, unless it is one that never ends.
    pub fn until_ended(self, principal: &Principal) -> Option<BoxFuture<'static, &'static str>> {
        let Self { broker, image } = self;
        let principal = principal.is_named_user().then(|| principal.clone())?;
        let then = Standing::of(&image, broker.config.authorizer.as_deref(), &principal);
        Some(Box::pin(async move {
            let mut changes = broker.controller.image_handle().follow_users();
            loop {
                if let Some(reason) = broker.standing(&principal).end_since(then) {
                    return reason;
                }
                // This cannot fail, because the broker owns the sender.
                let _ = changes.changed().await;
            }
        }))
    }
}

#[doc(hidden)]
impl BrokerServices {
    pub fn watch_login(self: &Arc<Self>) -> LoginWatch {
        LoginWatch { broker: self.clone(), image: self.controller.image() }
    }

    pub fn standing(&self, principal: &Principal) -> Standing {
        Standing::of(&self.controller.image(), self.config.authorizer.as_deref(), principal)
    }

    /// Returns the tenant from whose part of the broker's pools a user takes. `tenant:NAME` stands for its devices.
    pub fn tenant_of(&self, user: &str) -> Option<Arc<str>> {
        let image = self.controller.image();
        let tenants = Some(image.tenants()).filter(|tenants| !tenants.is_empty())?;
        let tenant = match user.strip_prefix(PAYER_PREFIX) {
            Some(name) => tenants.get(name),
            None => tenants.of_user(user).next(),
        };
        let is_super_user =
            || self.config.authorizer.iter().any(|own| own.super_users.contains(&format!("User:{user}")));
        tenant.filter(|_| !is_super_user()).map(|tenant| tenant.name.clone())
    }
}
