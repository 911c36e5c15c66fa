//! The REST APIs that existing Kafka REST clients use: version 2 in the dialect of the Strimzi bridge or the Confluent
//! REST Proxy, and a part of Confluent's version 3. `docs/http-kafka-rest.md` is the reference.

mod call;
mod consumer;
mod embedded_format;
mod error;
mod fetch;
mod produce;
mod record_list;
mod record_writer;
mod routes;
mod topics;
mod v3;

pub(crate) use consumer::Instances;
pub(crate) use routes::routes;
