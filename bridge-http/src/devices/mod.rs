//! The routes of Eclipse Hono: `adapter` has those for devices, and `management` those for the registry and commands.

pub(crate) mod adapter;
pub(crate) mod management;
mod response;
