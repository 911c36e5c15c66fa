//! Hono's management API, and sending a command. HTTP and the request ManageDevices both lead here.
//!
//! `call` checks the permission and finds the operation. `tenancy` gives a tenant its topics, ACLs and quotas, `holdings`
//! lists all that it has, and `succession` changes who has it.

mod call;
mod commands;
mod credentials;
mod devices;
mod holdings;
mod search;
mod succession;
mod tenancy;
mod tenants;

pub(crate) use call::{handle, refusal};
