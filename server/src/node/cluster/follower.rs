//! Passes each change of the metadata on to the modules of this broker.

use std::{cell::LazyCell, sync::Arc};

use tidemark_system::Mutex;

use super::links::Links;
use crate::{
    controller::{Controller, ImageListener},
    group::GroupCoordinator,
    metadata::{Broker, Format, Image},
    node::metadata_log,
    os::blocking::off_runtime,
    partition::Partitions,
    raft::{Storage, StorageError},
    txn::TxnCoordinator,
};

/// Applies changes of the image to the partitions, the coordinators and the addresses of brokers.
#[derive(Debug)]
pub(in crate::node) struct Follower {
    storage: Arc<Storage>,
    partitions: Arc<Partitions>,
    consumer_groups: Arc<GroupCoordinator>,
    transactions: Arc<TxnCoordinator>,
    links: Option<Links>,
    /// Changes are ignored before the start, because the image may still describe a lost directory of this broker.
    started: Mutex<bool>,
}

impl Follower {
    pub fn new(
        storage: Arc<Storage>,
        partitions: Arc<Partitions>,
        consumer_groups: Arc<GroupCoordinator>,
        transactions: Arc<TxnCoordinator>,
        links: Option<Links>,
    ) -> Self {
        Self { storage, partitions, consumer_groups, transactions, links, started: Mutex::new(false) }
    }

    /// Applies the current image and starts to follow changes.
    ///
    /// # Errors
    /// The disk failed.
    pub fn start(&self, controller: &Controller) -> Result<(), StorageError> {
        let mut started = self.started.lock();
        let image = controller.image();
        self.adopt_level(&image)?;
        // Most starts do not need the list.
        let deleted = LazyCell::new(|| metadata_log::deleted_topics(self.partitions.metadata_log()));
        off_runtime(|| self.partitions.start(&image, &|topic_id| deleted.contains(&topic_id)))?;
        self.consumer_groups.follow(&Image::default(), &image);
        self.transactions.follow(&image);
        *started = true;
        Ok(())
    }

    /// Closes the port for brokers and the data directory to the releases that do not support the cluster's level.
    fn adopt_level(&self, image: &Image) -> Result<(), StorageError> {
        self.partitions.adopt_level(image.level());
        if image.level() <= self.storage.properties().level {
            return Ok(());
        }
        if let Some(links) = &self.links {
            links.transport.require_version(Format::PeerProtocol.newest_at(image.level()));
        }
        self.storage.raise_level(image.level())
    }
}

impl ImageListener for Follower {
    fn image_changed(&self, old: &Image, new: &Image) {
        if let Err(error) = self.adopt_level(new) {
            tracing::error!(%error, "cannot store the cluster's level; the next change of the metadata tries again");
        }
        if let Some(links) = &self.links {
            // An unchanged registration must not override an address from a newer list of voters.
            let is_news = |broker: &&Broker| old.broker(broker.id).is_none_or(|known| known.raft != broker.raft);
            new.brokers().filter(is_news).for_each(|broker| links.set_peer(broker));
        }
        let started = self.started.lock();
        if *started {
            self.partitions.apply(old, new);
            self.consumer_groups.follow(old, new);
            self.transactions.follow(new);
        }
    }
}
