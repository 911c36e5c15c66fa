//! `GET /v1/streams/{topic}/report/{secret}`: writes the query as a record, for devices that can only send GET.
//!
//! `route` has the handler, and `values` builds the record. The path contains the secret, so no part of it may appear
//! in a response or in the log before the secret has been found to be right.

mod route;
mod values;

pub(crate) use route::routes;
