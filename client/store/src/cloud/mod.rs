//! A store in a bucket. The crate `object_store` builds and signs the requests, and reads the answers.
//!
//! | files | content |
//! | --- | --- |
//! | `cloud`, `backend`, `connector` | the requests, their retries and their way to the server |
//! | `settings`, `amazon`, `google`, `azure` | the settings and variables of each cloud |
//! | `keys`, `key_service`, `amazon_keys`, `azure_keys` | the sources of keys, and their renewal |
//! | `refusal`, `target` | the errors of a server, and their explanation |
//!
//! `object_store` asks the machine's metadata service whenever it has no complete source of keys. So it never sees the
//! environment, and always gets its keys from `keys`.

mod amazon;
mod amazon_keys;
mod azure;
mod azure_keys;
mod backend;
#[allow(clippy::module_inception, reason = "the main type is in the file with the module's name")]
mod cloud;
mod connector;
mod google;
mod key_service;
mod keys;
mod refusal;
mod settings;
mod target;

pub use amazon::S3Server;
pub(crate) use cloud::CloudStore;
pub(crate) use target::Provider;
