//! Why a request to a store has failed.

/// The cause in the message about an object in Glacier or a similar class.
pub(crate) const ARCHIVED: &str = "the object is archived";
/// The cause in the message about a store that has answered, but asks for a retry.
pub(crate) const BUSY: &str = "cannot serve the request now";

/// What a caller can do about a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The object does not exist, or is shorter than the range.
    Missing,
    /// [`crate::Store::create`] has found an object with this name.
    Exists,
    /// The settings or the permissions are wrong, so a retry fails until somebody corrects them.
    Refused,
    /// The store has not answered, or has asked for a retry. A write may still take effect.
    Unavailable,
}

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StoreError {
    /// What a caller can do about it.
    pub kind: ErrorKind,
    /// A sentence with the object, the cause and the next step. It never contains a key.
    pub message: String,
}

impl StoreError {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Whether the object exists, but cannot be read until somebody restores it from an archive.
    ///
    /// The kind is then [`ErrorKind::Refused`], so that no caller takes the object's name for free.
    #[doc(hidden)]
    pub fn is_archived(&self) -> bool {
        self.kind == ErrorKind::Refused && self.message.contains(ARCHIVED)
    }

    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Refused, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, message)
    }

    pub(crate) fn too_short(end: u64) -> Self {
        Self::new(ErrorKind::Missing, format!("it has fewer than the {end} bytes that were expected"))
    }

    /// Puts the request and its object before the cause.
    pub(crate) fn during(self, action: Action, url: &str, name: &str) -> Self {
        let verb = match action {
            Action::Write => "write",
            Action::Read => "read",
            Action::List => "list",
            Action::Delete => "delete",
        };
        Self::new(self.kind, format!("cannot {verb} {url}/{name}: {self}"))
    }
}

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Write,
    Read,
    List,
    Delete,
}
