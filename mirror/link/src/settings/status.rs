//! How far a site has applied its settings.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemark_client::Client;

use super::{Labels, Settings};
use crate::error::printable;

/// A report has no more sentences of each kind, and none that is longer.
const SENTENCES_MAX: usize = 3;
const SENTENCE_BYTES_MAX: usize = 400;

/// The part of a failure that says that a change no longer spreads by itself.
#[doc(hidden)]
pub const HELD: &str = "is held, because the site has a new problem";

/// Makes a broker's cluster follow settings.
pub trait Applier: Send + Sync {
    /// Changes whatever differs from the settings, and takes back what earlier settings had. It is called again and again.
    fn apply<'a>(
        &'a self,
        client: &'a Client,
        settings: &'a Settings,
        notebook: &'a dyn Notebook,
    ) -> BoxFuture<'a, Applied>;
}

/// Where an [`Applier`] keeps what it has changed. All brokers of a site share it.
pub trait Notebook: Send + Sync {
    /// Returns what was last written.
    fn read(&self) -> Option<serde_json::Value>;
    /// Replaces it durably.
    fn write(&self, content: serde_json::Value) -> BoxFuture<'_, Result<(), String>>;
    /// Returns the secret for which a value of the settings stands.
    #[doc(hidden)]
    fn secret(&self, _reference: &str) -> Option<String> {
        None
    }
}

/// The result of applying settings once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Applied {
    /// Whether something has yet to take effect.
    pub is_pending: bool,
    /// A sentence for each item that has failed.
    pub failures: Vec<String>,
    /// A sentence for each thing that was put back, or left as it was.
    pub notes: Vec<String>,
}

/// What a site reports about the settings with this digest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Outcome {
    pub digest: String,
    pub applied: Applied,
}

/// Where a site stands with its settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum SettingsState {
    /// No document selects it.
    #[default]
    None,
    /// It works with its current settings.
    Applied,
    /// It could not apply some of them.
    Failed,
    /// A document selects it, but it runs without `--managed`.
    Unmanaged,
    /// It has not confirmed its current settings yet.
    #[serde(other)]
    Pending,
}

/// The labels of a site, and the state of its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteSettings {
    /// The labels.
    pub labels: Labels,
    /// Whether it is connected, and so are the regional sites above it.
    pub is_online: bool,
    /// Whether it ran with `--managed` when it was last connected.
    pub is_managed: bool,
    /// The state.
    pub state: SettingsState,
    /// The documents that select it.
    pub documents: Vec<String>,
    /// Why it has failed.
    pub failures: Vec<String>,
    /// What it has put back, or left as it was.
    pub notes: Vec<String>,
}

impl std::fmt::Display for SettingsState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

fn shorten(sentences: &mut Vec<String>) {
    if let more @ 2.. = sentences.len().saturating_sub(SENTENCES_MAX - 1) {
        sentences.splice(SENTENCES_MAX - 1.., [format!("the site's log has {more} more")]);
    }
    sentences.iter_mut().for_each(|text| *text = printable(&text[..text.floor_char_boundary(SENTENCE_BYTES_MAX)]));
}

impl Outcome {
    /// Makes the texts fit for a report and a terminal.
    pub fn bounded(mut self) -> Self {
        [&mut self.applied.failures, &mut self.applied.notes].into_iter().for_each(shorten);
        self
    }
}

impl SiteSettings {
    /// Makes what a regional site has sent fit for a row and a terminal.
    pub(crate) fn bounded(mut self) -> Self {
        [&mut self.failures, &mut self.notes].into_iter().for_each(shorten);
        self.labels.retain(|name, value| super::check_label(name, value).is_ok());
        Self { documents: Vec::new(), ..self }
    }
}
