//! The names that survive a power cut. They belong to a directory and not to its path, so they move with it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::{Path, PathBuf},
};

/// A directory or a file, by a number that is never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Node {
    Dir(usize),
    File(usize),
}

/// All visible paths.
pub(super) type Names = BTreeMap<PathBuf, Node>;

/// The directories that always exist: the root and the working directory.
const ROOTS: [(&str, Node); 2] = [("/", Node::Dir(usize::MAX)), ("", Node::Dir(usize::MAX - 1))];

/// The durable entries of each directory.
#[derive(Debug, Clone, Default)]
pub(super) struct DurableNames(BTreeMap<Node, BTreeMap<OsString, Node>>);

/// Returns the directory at a path.
pub(super) fn dir_at(names: &Names, path: &Path) -> Option<Node> {
    let root = ROOTS.iter().find(|(root, _)| path == Path::new(root)).map(|(_, node)| *node);
    root.or_else(|| names.get(path).copied().filter(|node| matches!(node, Node::Dir(_))))
}

impl DurableNames {
    pub fn of(names: &Names) -> Self {
        let mut durable = Self::default();
        for (path, node) in names {
            if let (Some(dir), Some(name)) = (path.parent().and_then(|dir| dir_at(names, dir)), path.file_name()) {
                durable.0.entry(dir).or_default().insert(name.to_owned(), *node);
            }
        }
        durable
    }

    /// Makes the entries of one directory durable.
    pub fn sync(&mut self, names: &Names, path: &Path) {
        let inside = names.iter().filter(|(name, _)| name.parent() == Some(path));
        let entries = inside.filter_map(|(name, node)| Some((name.file_name()?.to_owned(), *node)));
        self.0.extend(dir_at(names, path).map(|dir| (dir, entries.collect())));
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.0.values().flat_map(BTreeMap::values)
    }

    /// Returns the paths after a power cut. A directory that has two names keeps one, as after a check of the file system.
    pub fn paths(&self) -> Names {
        let (mut names, mut seen) = (Names::new(), BTreeSet::new());
        let mut open = ROOTS.map(|(path, node)| (PathBuf::from(path), node)).to_vec();
        while let Some((path, dir)) = open.pop() {
            for (name, node) in self.0.get(&dir).into_iter().flatten() {
                if matches!(node, Node::File(_)) || seen.insert(*node) {
                    names.insert(path.join(name), *node);
                    open.push((path.join(name), *node));
                }
            }
        }
        names
    }
}
