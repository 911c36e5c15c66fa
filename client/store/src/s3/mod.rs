//! A store in a bucket. The crate `object_store` builds and signs the requests, and reads the answers.
//!
//! `settings` configures it, `connector` carries its requests, `s3` repeats them, and `refusal` explains their errors.

mod connector;
mod refusal;
#[allow(clippy::module_inception, reason = "the main type is in the file with the module's name")]
mod s3;
mod settings;

pub(crate) use s3::S3Store;
