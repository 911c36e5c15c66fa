//! Finds the sessions that have a retained will with a given name.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use tidemark_system::Mutex;

use super::state::Session;
use crate::identity::scope_of;

/// A name that more wills share does not describe one client, so the order of its messages means little.
const FOUND_MAX: usize = 8;

/// The scope and the name of each will, and the key of its session.
#[derive(Default)]
pub(super) struct RetainedWills(Mutex<BTreeSet<(Box<str>, Arc<str>)>>);

fn scoped(session: &str, name: &str) -> Box<str> {
    [scope_of(session.rsplit_once('\n').unwrap_or_default().0), "\n", name].concat().into()
}

impl RetainedWills {
    /// Follows a change of a session's state.
    pub fn observe(&self, session: &str, old: Option<&Bytes>, new: Option<&Bytes>) {
        let [old, new] =
            [old, new].map(|row| Some((scoped(session, &Session::name_of_retained_will(row?)?), session.into())));
        if old != new {
            let mut all = self.0.lock();
            old.inspect(|old| _ = all.remove(old));
            all.extend(new);
        }
    }

    /// Returns the other sessions whose wills would replace a retained message of this one.
    pub fn rivals(&self, session: &str, name: &str) -> Vec<Arc<str>> {
        let (all, first) = (self.0.lock(), (scoped(session, name), Arc::default()));
        let found = all.range(&first..).take_while(|(name, _)| *name == first.0).take(FOUND_MAX);
        found.filter(|(_, other)| **other != *session).map(|(_, other)| other.clone()).collect()
    }
}
