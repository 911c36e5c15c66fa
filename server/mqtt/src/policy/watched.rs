//! A file whose changes take effect while the broker runs.

use std::{
    fs::File,
    io::Read,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use tidemark_system::{Mutex, RwLock};

const FILE_BYTES_MAX: u64 = 64 << 20;
/// A shell empties a file long before a slow program fills it, so an empty one must stay so for this many looks.
const EMPTY_LOOKS: u32 = 60;

/// Gets the file's path for its warnings, and its text.
type Parse<T> = fn(&Path, &str) -> Result<T, String>;
/// The inode, the size, and the time of the last change.
type Stamp = Option<(u64, u64, i64, i64)>;

pub(crate) struct Watched<T> {
    path: PathBuf,
    parse: Parse<T>,
    content: RwLock<Arc<T>>,
    /// The stamp at the last read, and at the last look.
    stamps: Mutex<[Stamp; 2]>,
    /// The number of looks for which the stamp has stayed the same.
    calm_looks: AtomicU32,
    /// Why the content is not that of the file.
    pub problem: Mutex<Option<String>>,
}

#[allow(clippy::disallowed_methods, reason = "the file belongs to the operator, not to a data directory")]
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(cause) => Err(format!("{} cannot be read: {cause}", path.display())),
        Ok(len) if len as u64 == FILE_BYTES_MAX => Err(format!("{} has 64 MiB or more", path.display())),
        Ok(_) => Ok(tidemark_properties::decode(&bytes).replace("\r\n", "\n").replace('\u{feff}', "")),
    }
}

/// Returns the lines that are neither empty nor comments, with their numbers.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.split(['\n', '\r']).map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn stamp(path: &Path) -> Stamp {
    path.metadata().ok().map(|file| (file.ino(), file.size(), file.ctime(), file.ctime_nsec()))
}

fn load<T>(path: &Path, parse: Parse<T>) -> Result<Arc<T>, String> {
    parse(path, &read_text(path)?).map(Arc::new).map_err(|cause| format!("{}, {cause}", path.display()))
}

impl<T> Watched<T> {
    pub fn open(path: &Path, parse: Parse<T>) -> Result<Arc<Self>, String> {
        let (stamps, content) = (Mutex::new([stamp(path); 2]), RwLock::new(load(path, parse)?));
        Ok(Arc::new(Self {
            path: path.to_owned(),
            parse,
            content,
            stamps,
            calm_looks: 0.into(),
            problem: Mutex::default(),
        }))
    }

    pub fn get(&self) -> Arc<T> {
        self.content.read().clone()
    }

    /// Whether the file has changed, and has stayed the same since the last call. Half of a file could lack a `deny`.
    pub fn is_due(&self) -> bool {
        let (now, [read, seen]) = (stamp(&self.path), &mut *self.stamps.lock());
        let calm =
            if std::mem::replace(seen, now) == now { self.calm_looks.load(Relaxed).saturating_add(1) } else { 0 };
        self.calm_looks.store(calm, Relaxed);
        let needed = if now.is_some_and(|(_, size, ..)| size == 0) { EMPTY_LOOKS } else { 1 };
        calm >= needed && std::mem::replace(read, now) != now
    }

    /// The call blocks on the disk.
    pub fn reload(&self) {
        let loaded = load(&self.path, self.parse);
        if stamp(&self.path) == self.stamps.lock()[0] {
            let replaced = loaded.map(|content| *self.content.write() = content);
            let problem =
                replaced.err().map(|cause| format!("{cause}; its former content stays in force until you correct it"));
            match &problem {
                Some(problem) => tracing::warn!("{problem}"),
                None => tracing::info!("the changes of {} are in force", self.path.display()),
            }
            *self.problem.lock() = problem;
        }
    }
}
