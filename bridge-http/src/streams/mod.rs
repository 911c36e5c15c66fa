//! Tidemark's own API under `/v1/`. `docs/http.md` is the reference.
//!
//! `produce`, `bulk` and `report` write records, and `identity` makes their retries safe. `replay` reads them as a
//! `page` or as `events`, and `download` as a table. All three have a `selection`.
//! `streams`, `producers` and `group_offsets` describe topics, producers and groups.

pub(crate) mod bulk;
pub(crate) mod chart;
pub(crate) mod download;
mod events;
pub(crate) mod group_offsets;
mod identity;
mod page;
pub(crate) mod produce;
pub(crate) mod producers;
mod read_params;
pub(crate) mod replay;
pub(crate) mod report;
mod selection;
mod start;
#[allow(clippy::module_inception)]
mod streams;

pub(crate) use streams::routes;
