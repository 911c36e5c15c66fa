//! A store in a bucket. The crate `object_store` builds and signs the requests, and reads the answers.
//!
//! `settings` configures it, `connector` carries its requests, `cloud` repeats them, and `refusal` explains their errors.

#[allow(clippy::module_inception, reason = "the main type is in the file with the module's name")]
mod cloud;
mod connector;
mod refusal;
mod settings;

pub(crate) use cloud::CloudStore;
