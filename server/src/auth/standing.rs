//! Decides when a login ends. The connections of all protocols ask here.

use super::{Authorizer, Principal};
use crate::metadata::Image;

/// What the users of a disabled tenant are told.
pub const TENANT_DISABLED: &str = "the user's tenant is disabled";

/// What the metadata says about a user at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    has_password: bool,
    mark: i64,
    /// Whether it is the user of a disabled tenant.
    pub is_locked_out: bool,
}

impl Standing {
    /// Looks a user up.
    pub fn of(image: &Image, authorizer: Option<&Authorizer>, principal: &Principal) -> Self {
        let user = principal.name();
        let is_super_user = authorizer.is_some_and(|own| own.super_users.contains(principal.as_str()));
        Self {
            has_password: image.user_entries().contains_key(user),
            mark: image.tenants().login_mark(user),
            is_locked_out: !is_super_user && image.tenants().locks_out(user),
        }
    }

    /// Returns why a login has ended that began with the standing `then`.
    pub fn end_since(self, then: Self) -> Option<&'static str> {
        if self.is_locked_out {
            Some(TENANT_DISABLED)
        } else if then.has_password && !self.has_password {
            Some("the user was removed")
        } else {
            (then.mark != self.mark).then_some("the user was logged out")
        }
    }
}
