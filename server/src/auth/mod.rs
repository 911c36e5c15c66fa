//! Authentication and authorization: principals, logins, the authorizer and the audit log.
//!
//! `metadata` stores ACLs and credentials, and `api` knows which permission each request needs.

pub mod audit;
mod authorizer;
mod certificate;
mod login;
mod mapping_rules;
pub mod oauth;
mod principal;
pub mod sasl;
mod standing;
mod users;

pub use authorizer::{Authorizer, Permissions};
pub use certificate::Certificate;
pub use login::{Login, LoginError};
pub use mapping_rules::MappingRules;
pub use principal::{LinkRole, Principal};
#[doc(hidden)]
pub use standing::{Standing, TENANT_DISABLED};
pub use users::{Accounts, Users};
