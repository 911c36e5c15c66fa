//! Publishes the metadata image. Readers get an immutable snapshot for the cost of one atomic load.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tidemark_system::Mutex;
use tokio::sync::watch;

use crate::metadata::{Image, MetadataRecord};

/// A shared handle to the latest image.
#[derive(Debug, Clone)]
pub struct ImageHandle(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    image: ArcSwap<Image>,
    /// The offset after the last record in the image. It is updated after the image.
    applied: watch::Sender<i64>,
    /// Every connection of a user follows this, so only changes of users and tenants are announced on it.
    users: watch::Sender<()>,
}

impl ImageHandle {
    /// Creates a handle to an image that contains all records below `applied`.
    pub fn new(image: Image, applied: i64) -> Self {
        Self(Arc::new(Shared {
            image: ArcSwap::from_pointee(image),
            applied: watch::Sender::new(applied),
            users: watch::Sender::new(()),
        }))
    }

    /// Returns the current image.
    pub fn load(&self) -> Arc<Image> {
        self.0.image.load_full()
    }

    /// Returns the offset after the last applied record. An image that is loaded afterwards may be newer.
    pub fn applied(&self) -> i64 {
        *self.0.applied.borrow()
    }

    /// Resolves once the image holds all records below `offset`.
    pub async fn reached(&self, offset: i64) {
        // This cannot fail, because the handle owns the sender.
        let _ = self.0.applied.subscribe().wait_for(|applied| *applied >= offset).await;
    }

    /// Wakes the subscribers although the image is the same, because a broker has left or entered the service.
    #[doc(hidden)]
    pub fn wake_followers(&self) {
        self.0.applied.send_modify(|_| ());
    }

    /// Subscribes to the applied offset.
    pub fn follow(&self) -> watch::Receiver<i64> {
        self.0.applied.subscribe()
    }

    /// Subscribes to the changes of users and tenants.
    #[doc(hidden)]
    pub fn follow_users(&self) -> watch::Receiver<()> {
        self.0.users.subscribe()
    }
}

/// Observes the image. It is called after each commit, in order, and before the response is sent.
pub trait ImageListener: Send + Sync {
    /// Reacts to a change of the image.
    fn image_changed(&self, old: &Image, new: &Image);
}

impl<T: ImageListener> ImageListener for Arc<T> {
    fn image_changed(&self, old: &Image, new: &Image) {
        T::image_changed(self, old, new);
    }
}

/// The only writer of the image. It applies batches in log order.
pub(super) struct Publisher {
    handle: ImageHandle,
    listener: Box<dyn ImageListener>,
    publishing: Mutex<()>,
}

impl Publisher {
    pub(super) fn new(handle: ImageHandle, listener: Box<dyn ImageListener>) -> Self {
        Self { handle, listener, publishing: Mutex::new(()) }
    }

    /// Applies a committed batch, and returns false if earlier batches are missing. A repeated batch has no effect. A
    /// snapshot needs no earlier batches, and has no effect if it represents the current image.
    pub(super) fn apply(&self, base_offset: i64, records: &[MetadataRecord], next_offset: i64) -> bool {
        let _publishing = self.publishing.lock();
        let applied = self.handle.applied();
        if next_offset <= applied {
            return true;
        }
        let is_snapshot = records.first() == Some(&MetadataRecord::Snapshot);
        let mut image = Image::clone(&self.handle.0.image.load());
        if is_snapshot && base_offset == applied && image != Image::default() {
            self.handle.0.applied.send_replace(next_offset);
            return true;
        }
        if base_offset != applied && !is_snapshot {
            return false;
        }
        records.iter().for_each(|record| image.apply(record));
        self.publish(image, next_offset);
        true
    }

    fn publish(&self, image: Image, next_offset: i64) {
        let (old, new) = (self.handle.load(), Arc::new(image));
        self.handle.0.image.store(new.clone());
        self.listener.image_changed(&old, &new);
        if !new.has_users_of(&old) {
            self.handle.0.users.send_replace(());
        }
        self.handle.0.applied.send_replace(next_offset);
    }
}
