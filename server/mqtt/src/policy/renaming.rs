//! The names on a connection, where they differ from those in the log: a `mount_point`, or the prefixes of a bridge.

use std::borrow::Cow;

use crate::name;

/// A `topic` line of a bridge. Each pair has the local side first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BridgeTopic {
    pub filters: [String; 2],
    pub prefixes: [String; 2],
    pub goes_out: bool,
    pub comes_in: bool,
    pub qos: u8,
}

#[derive(Default)]
pub(crate) enum Renaming {
    #[default]
    None,
    Mount(String),
    /// A name that no line includes does not pass.
    Bridge(Vec<BridgeTopic>),
}

/// Carries a name from one side to the other. As in Mosquitto, a line with prefixes comes before one without.
fn carry<'a>(topics: impl Iterator<Item = &'a BridgeTopic>, from: usize, name: &str) -> Option<String> {
    let matches = |filter: &str| name::matches(name::shared_filter(filter).unwrap_or(filter), name);
    let topic =
        topics.filter(|one| matches(&one.filters[from])).min_by_key(|one| one.prefixes.iter().all(String::is_empty))?;
    Some([&topic.prefixes[1 - from], name.strip_prefix(&topic.prefixes[from]).unwrap_or(name)].concat())
}

fn fits(name: &str) -> bool {
    (1..=usize::from(u16::MAX)).contains(&name.len())
}

impl Renaming {
    /// Gives an arriving message its name in the log. Returns false if it has none.
    pub fn inward(&self, name: &mut String) -> bool {
        match self {
            Self::None => {}
            Self::Mount(prefix) => name.insert_str(0, prefix),
            Self::Bridge(topics) => match carry(topics.iter().filter(|one| one.comes_in), 1, name) {
                Some(local) => *name = local,
                None => return false,
            },
        }
        fits(name)
    }

    pub fn outward<'a>(&self, name: &'a str) -> Option<Cow<'a, str>> {
        let renamed = match self {
            Self::None => Cow::Borrowed(name),
            Self::Mount(prefix) => name.strip_prefix(prefix)?.into(),
            Self::Bridge(topics) => carry(topics.iter().filter(|one| one.goes_out), 0, name)?.into(),
        };
        fits(&renamed).then_some(renamed)
    }

    pub fn inward_filter(&self, filter: &mut String) {
        if let Self::Mount(prefix) = self {
            filter.insert_str(name::shared_filter(filter).map_or(0, |inner| filter.len() - inner.len()), prefix);
        }
    }
}
