//! The directory tree as the program sees it, and the changes that have not reached the real disk yet.

use std::{
    collections::{BTreeMap, HashMap},
    fs,
    io::{self, ErrorKind},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use super::{file::CutFile, lies::SkippedSyncs};
use crate::os::random::Random;

/// The directory for files and directories without a durable name.
const STAGED: &str = ".staged";
/// The lock file, which is not simulated.
const LOCK: &str = ".lock";

/// The id of a directory. The root has id 0.
pub(super) type DirId = u64;

/// The target of a directory entry.
#[derive(Debug, Clone)]
pub(super) enum Node {
    Dir(DirId),
    File(Arc<CutFile>),
}

/// Where a directory is on the real disk.
#[derive(Debug, Clone)]
enum Place {
    Staged(PathBuf),
    In(DirId, String),
}

#[derive(Debug)]
struct Dir {
    place: Place,
    shown: BTreeMap<String, Node>,
}

/// A change of the names in one directory, to be done on the real disk when that is synced.
#[derive(Debug)]
enum Change {
    /// Gives a name to the node that is staged at this path.
    Link(PathBuf, String, Node),
    Rename(String, String, Node),
    Unlink(String, Node),
}

/// All names below one directory of the real disk.
#[derive(Debug)]
pub(super) struct Names {
    root: PathBuf,
    dirs: HashMap<DirId, Dir>,
    /// The pending changes in order.
    changes: Vec<(DirId, Change)>,
    next_id: u64,
    early: Random,
    lies: SkippedSyncs,
}

fn not_found<T>() -> io::Result<T> {
    Err(ErrorKind::NotFound.into())
}

#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
impl Names {
    /// Loads the real tree below `root`, creating `root` if necessary.
    pub(super) fn load(root: &Path, lies: SkippedSyncs) -> io::Result<Self> {
        let staged = root.join(STAGED);
        if staged.exists() {
            fs::remove_dir_all(&staged)?;
        }
        fs::create_dir_all(&staged)?;
        let early = Random::seeded(Random::os().u64());
        let (root, dirs) = (std::path::absolute(root)?, HashMap::new());
        let mut names = Self { root, dirs, changes: Vec::new(), next_id: 0, early, lies };
        names.load_dir(Place::Staged(names.root.clone()))?;
        Ok(names)
    }

    fn load_dir(&mut self, place: Place) -> io::Result<DirId> {
        let id = self.new_dir(place);
        for entry in fs::read_dir(self.real(id))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name == STAGED || name == LOCK {
                continue;
            }
            let node = if entry.file_type()?.is_dir() {
                Node::Dir(self.load_dir(Place::In(id, name.clone()))?)
            } else {
                Node::File(self.file(fs::OpenOptions::new().read(true).write(true).open(entry.path())?)?)
            };
            self.dirs.entry(id).and_modify(|dir| _ = dir.shown.insert(name, node));
        }
        Ok(id)
    }

    fn new_dir(&mut self, place: Place) -> DirId {
        let id = self.next_id;
        self.next_id += 1;
        self.dirs.insert(id, Dir { place, shown: BTreeMap::new() });
        id
    }

    fn file(&self, real: fs::File) -> io::Result<Arc<CutFile>> {
        Ok(Arc::new(CutFile::over(real, self.early.clone(), self.lies.clone())?))
    }

    fn real(&self, id: DirId) -> PathBuf {
        match self.dirs.get(&id).map(|dir| &dir.place) {
            Some(Place::In(above, name)) => self.real(*above).join(name),
            Some(Place::Staged(path)) => path.clone(),
            None => self.root.join(STAGED).join("gone"),
        }
    }

    /// Whether directory `id` is `other` or is inside it.
    fn is_in(&self, id: DirId, other: DirId) -> bool {
        let mut at = Some(id);
        while let Some(id) = at {
            if id == other {
                return true;
            }
            at = self.dirs.get(&id).and_then(|dir| match dir.place {
                Place::In(above, _) => Some(above),
                Place::Staged(_) => None,
            });
        }
        false
    }

    /// Resolves a path. Paths outside the root are not found.
    pub(super) fn find(&self, path: &Path) -> io::Result<Node> {
        let path = std::path::absolute(path)?;
        let Ok(below) = path.strip_prefix(&self.root) else { return not_found() };
        let mut node = Node::Dir(0);
        for part in below.components() {
            let (Component::Normal(part), Node::Dir(id)) = (part, &node) else { return not_found() };
            match self.dirs.get(id).and_then(|dir| dir.shown.get(&*part.to_string_lossy())) {
                Some(found) => node = found.clone(),
                None => return not_found(),
            }
        }
        Ok(node)
    }

    pub(super) fn dir(&self, path: &Path) -> io::Result<DirId> {
        match self.find(path)? {
            Node::Dir(id) => Ok(id),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// Splits a path into its parent directory and file name.
    fn above(&self, path: &Path) -> io::Result<(DirId, String)> {
        let (Some(above), Some(name)) = (path.parent(), path.file_name()) else { return not_found() };
        Ok((self.dir(above)?, name.to_string_lossy().into_owned()))
    }

    /// The visible entries of a directory.
    pub(super) fn shown(&self, id: DirId) -> impl Iterator<Item = (&String, &Node)> {
        self.dirs.get(&id).into_iter().flat_map(|dir| &dir.shown)
    }

    fn show(&mut self, id: DirId, name: String, node: Node) {
        self.dirs.entry(id).and_modify(|dir| _ = dir.shown.insert(name, node));
    }

    fn hide(&mut self, id: DirId, name: &str) -> io::Result<Node> {
        self.dirs.get_mut(&id).and_then(|dir| dir.shown.remove(name)).map_or_else(not_found, Ok)
    }

    fn staged(&mut self) -> PathBuf {
        self.next_id += 1;
        self.root.join(STAGED).join(self.next_id.to_string())
    }

    /// Makes a file where there is none.
    pub(super) fn create(&mut self, path: &Path) -> io::Result<Arc<CutFile>> {
        let (dir, name) = self.above(path)?;
        let staged = self.staged();
        let options = fs::OpenOptions::new().read(true).write(true).create_new(true).open(&staged)?;
        let file = self.file(options)?;
        self.show(dir, name.clone(), Node::File(file.clone()));
        self.changes.push((dir, Change::Link(staged, name, Node::File(file.clone()))));
        Ok(file)
    }

    pub(super) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        if self.find(path).is_ok() {
            return self.dir(path).map(drop);
        }
        let Some(above) = path.parent() else { return not_found() };
        self.create_dir_all(above)?;
        let (dir, name) = self.above(path)?;
        let staged = self.staged();
        fs::create_dir(&staged)?;
        let node = Node::Dir(self.new_dir(Place::Staged(staged.clone())));
        self.show(dir, name.clone(), node.clone());
        self.changes.push((dir, Change::Link(staged, name, node)));
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let ((dir, from), (other, to)) = (self.above(from)?, self.above(to)?);
        if dir != other {
            return Err(ErrorKind::CrossesDevices.into());
        }
        let node = self.hide(dir, &from)?;
        self.show(dir, to.clone(), node.clone());
        self.changes.push((dir, Change::Rename(from, to, node)));
        Ok(())
    }

    /// Removes a file, or a directory with its contents.
    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let (dir, name) = self.above(path)?;
        let node = self.hide(dir, &name)?;
        self.changes.push((dir, Change::Unlink(name, node)));
        Ok(())
    }

    /// Applies the pending changes of the selected directories to the real disk.
    pub(super) fn settle(&mut self, of: impl Fn(DirId) -> bool) -> io::Result<()> {
        while let Some(place) = self.changes.iter().position(|(dir, _)| of(*dir)) {
            let (dir, change) = self.changes.remove(place);
            self.do_for_real(dir, change)?;
        }
        Ok(())
    }

    fn do_for_real(&mut self, id: DirId, change: Change) -> io::Result<()> {
        let dir = self.real(id);
        let (from, name, node) = match change {
            Change::Link(staged, name, node) => (staged, name, node),
            Change::Rename(from, to, node) => (dir.join(from), to, node),
            Change::Unlink(name, Node::File(_)) => return fs::remove_file(dir.join(name)),
            Change::Unlink(name, Node::Dir(gone)) => {
                // Pending changes inside a removed directory no longer matter.
                let below: Vec<_> = self.dirs.keys().copied().filter(|other| self.is_in(*other, gone)).collect();
                self.changes.retain(|(of, _)| !below.contains(of));
                self.dirs.retain(|of, _| !below.contains(of));
                return fs::remove_dir_all(dir.join(name));
            }
        };
        fs::rename(from, dir.join(&name))?;
        if let Node::Dir(moved) = node {
            self.dirs.entry(moved).and_modify(|dir| dir.place = Place::In(id, name));
        }
        Ok(())
    }

    /// Every file that has a name.
    pub(super) fn files(&self) -> Vec<Arc<CutFile>> {
        let (mut files, mut dirs) = (Vec::new(), vec![0]);
        while let Some(dir) = dirs.pop() {
            for (_, node) in self.shown(dir) {
                match node {
                    Node::Dir(id) => dirs.push(*id),
                    Node::File(file) => files.push(file.clone()),
                }
            }
        }
        files
    }
}
