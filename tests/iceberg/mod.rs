//! Iceberg tables that a cluster writes. `tests/compat/iceberg` reads them with other projects' readers.

mod catalogue;
mod faults;
mod lag;
mod locations;
mod restores;
mod rows;
mod schemas;
pub mod setup;
mod upkeep;
