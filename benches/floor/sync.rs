//! Group commit: one thread syncs everything written during its previous sync, and publishes the position.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tidemark_system::{Condvar, Mutex};
use tokio::sync::watch;

/// The written and synced positions in the stream of appends. The file is used as a ring buffer.
#[derive(Debug)]
pub struct GroupCommit {
    written: Mutex<u64>,
    work: Condvar,
    asleep: AtomicBool,
    synced: watch::Sender<u64>,
}

impl GroupCommit {
    /// Starts the thread.
    pub fn start(file: Arc<File>) -> io::Result<Arc<Self>> {
        let commit = Arc::new(Self {
            written: Mutex::new(0),
            work: Condvar::default(),
            asleep: AtomicBool::new(false),
            synced: watch::Sender::new(0),
        });
        let this = commit.clone();
        std::thread::Builder::new().name("floor-sync".into()).spawn(move || this.run(&file))?;
        Ok(commit)
    }

    /// Records that everything below `end` is written.
    pub fn wrote(&self, end: u64) {
        *self.written.lock() = end;
        if self.asleep.load(Ordering::Acquire) {
            self.work.notify_one();
        }
    }

    /// Subscribes to the synced position.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.synced.subscribe()
    }

    fn run(&self, file: &File) {
        let mut done = 0;
        loop {
            let upto = {
                let mut written = self.written.lock();
                while *written == done {
                    self.asleep.store(true, Ordering::Release);
                    written = self.work.wait(written);
                }
                self.asleep.store(false, Ordering::Release);
                *written
            };
            if let Err(error) = file.sync_data() {
                eprintln!("floor: sync failed: {error}");
                std::process::exit(1);
            }
            done = upto;
            self.synced.send_replace(upto);
        }
    }
}

/// Writes and syncs a small record after each sync of the data, and returns the position that these records name.
pub fn journal(dir: &Path, mut data: watch::Receiver<u64>) -> io::Result<watch::Receiver<u64>> {
    let file = Arc::new(File::create(dir.join("journal"))?);
    let commit = GroupCommit::start(file.clone())?;
    let named = commit.subscribe();
    tokio::spawn(async move {
        while data.changed().await.is_ok() {
            let end = *data.borrow_and_update();
            file.write_all_at(&end.to_le_bytes(), 0)?;
            commit.wrote(end);
        }
        io::Result::Ok(())
    });
    Ok(named)
}
