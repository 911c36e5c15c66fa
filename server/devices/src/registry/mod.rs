//! The tenants, devices and credentials, which every broker holds in memory.
//!
//! `tenant` has the keys of the rows, `store` reads and writes them, `packed_rows` holds them, and `edit` derives a device's rows. `access` decides
//! what a device may do, and `login_index` spares a login the search through all tenants. `ownership` reads a tenant's
//! administrators and sites, and `rights` has their ACLs. `upkeep` runs the background work: it removes the rows of deleted
//! tenants, writes the `copies` for edges, and looks after each tenant's `belongings`. `clashes` keeps an edge's own tenant
//! apart from one of the core with the same id.

mod access;
mod belongings;
mod clashes;
mod copies;
mod edit;
mod login_index;
mod ownership;
mod packed_rows;
mod rights;
mod store;
mod tenant;
mod upkeep;

pub use access::{Client, Subject};
pub(crate) use access::{Proof, WRONG_LOGIN, fingerprint};
pub(crate) use belongings::{BYTE_RATES, quota_entity};
pub(crate) use clashes::{lacks_copies, own_ids};
pub(crate) use edit::NewDevice;
pub(crate) use ownership::{
    ADMINISTRATORS, CLASHES, EDGES, FORMER_EDGES, INHERITS, REMAINS, Remains, SETS_RETENTION, possible_parts_of_devices,
};
pub(crate) use packed_rows::PackedRows;
pub(crate) use rights::resource_type;
pub(crate) use store::{Registry, View, encode};
pub(crate) use tenant::AdapterType;
pub(crate) use tenant::{AUTH_ID, CREDENTIALS, DEVICE, SEALED_KEY, TENANT};
pub use tenant::{Adapter, Tenant};
