//! The tenants, devices and credentials, which every broker holds in memory.
//!
//! `tenant` has the keys of the rows, `store` reads and writes them, and `edit` derives a device's rows. `access` decides
//! what a device may do, and `upkeep` removes the rows of deleted tenants and copies rows to edges.
//! `login_index` spares a login the search through all tenants.

mod access;
mod edit;
mod login_index;
mod store;
mod tenant;
mod upkeep;

pub use access::{Client, Subject};
pub(crate) use access::{Proof, WRONG_LOGIN, fingerprint};
pub(crate) use edit::NewDevice;
pub(crate) use store::{Registry, View, encode};
pub(crate) use tenant::AdapterType;
pub(crate) use tenant::{AUTH_ID, CREDENTIALS, DEVICE, SEALED_KEY, TENANT};
pub use tenant::{Adapter, Tenant};
