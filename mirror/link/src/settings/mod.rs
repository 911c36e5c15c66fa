//! Settings from the core, without I/O. `document` says which site gets what, `change` is what an operator asks for, and
//! `status` is what sites answer. The link carries the items as text, and only the broker's [`Applier`] knows their meaning.

mod change;
mod document;
mod status;

pub use change::{FirstSites, SettingsChange, SettingsPlan, SettingsRequest};
pub use document::{Document, Labels, Settings, StoredDocument, check_label};
pub(crate) use document::{Documents, FROM_ABOVE, PACKAGE_BYTES_MAX, Package, digest_of, references};
#[doc(hidden)]
pub use document::{SECRET_KEY_PREFIX, Version};
#[doc(hidden)]
pub use status::HELD;
pub(crate) use status::Outcome;
pub use status::{Applied, Applier, Notebook, SettingsState, SiteSettings};
