//! How far the restore of a backup has come. `controller::restore` takes the steps.

use uuid::Uuid;

use super::{FieldReader, FieldWriter};

/// The state of a restore, with the id of its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Restore {
    /// There was none, or the operator has confirmed it.
    #[default]
    None,
    /// The records are being appended. Clients can neither read nor write.
    Loading(Uuid),
    /// The cluster serves, but retention deletes nothing, because the backup may be older than it allows.
    Unconfirmed(Uuid),
}

impl Restore {
    /// Whether the topics are closed to clients.
    pub fn is_loading(self) -> bool {
        matches!(self, Self::Loading(_))
    }

    /// Returns what an operator must know.
    pub fn problem(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Loading(_) => Some(
                "a restore is incomplete, so clients can neither read nor write; if it has stopped, run `tidemark backup restore` again",
            ),
            Self::Unconfirmed(_) => {
                Some("retention has been paused since a restore; `tidemark backup confirm` resumes it")
            }
        }
    }

    pub(super) fn write(self, out: &mut FieldWriter) {
        let (state, id) = match self {
            Self::None => (0, Uuid::nil()),
            Self::Loading(id) => (1, id),
            Self::Unconfirmed(id) => (2, id),
        };
        out.byte(state);
        out.uuid(&id);
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        let (state, id) = (body.byte()?, body.uuid()?);
        [Self::None, Self::Loading(id), Self::Unconfirmed(id)].get(usize::from(state)).copied()
    }
}
