//! Writes the cluster's Iceberg tables while this broker is the controller.
//!
//! `running` starts and stops them, and `host` answers the requests about them. `location` decides where a table may be.
//! `writer` is the job that writes one table, `lag` the job that watches how far it is behind, and `status` what both report.

mod host;
mod lag;
mod location;
mod running;
mod status;
mod writer;

pub(crate) use running::Tables;
