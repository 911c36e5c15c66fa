//! The part of Confluent's version 3 that manages topics and writes records. It is the same in both dialects.

mod cluster;
pub(super) mod produce;
mod record;
mod stream;
pub(super) mod topics;
