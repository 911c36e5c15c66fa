//! Writes the cluster's Iceberg tables while this broker is the controller.
//!
//! `tables` starts and stops them, and answers the requests about them. `location` decides where a table may be. `writer` is
//! the job that writes one table, `lag` the job that watches how far it is behind, and `status` what both report.

mod lag;
mod location;
mod status;
mod tables;
mod writer;

pub(crate) use tables::Tables;
