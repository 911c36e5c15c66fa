//! The steps after which another cluster, or an older state of it, has the records.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use tidemark_client::{Client, ClientConfig};
use tidemark_mirror::{MirrorConfig, Promotion, PromotionRules, Selection, promote_with};
use tidemark_operations::backup::{self, Directory};

use super::{
    book::{WEEK_MS, assert_has},
    cluster::{Cluster, File, MACHINES},
    operator::{self, insist, require},
    story::{COLD, Story},
};
use crate::{errands::client_config, plan::one_of, world::wall_ms};

/// The copy may have deleted expired records whose segment the source still has. The operator accepts that.
async fn promote(target: &Client, topic: &str, source: Option<&ClientConfig>) {
    let allows_shorter_history = Cell::new(false);
    insist(async || {
        let source = match source {
            Some(config) => Some(Client::connect(config.clone()).await?),
            None => None,
        };
        let options = Promotion { source, now: false, timeout: Duration::from_secs(120) };
        let rules = PromotionRules { allows_shorter_history: allows_shorter_history.get(), ..Default::default() };
        let promoted = promote_with(target, topic, &options, &rules, &|_| ()).await;
        if promoted.as_ref().is_err_and(|error| error.to_string().contains("--allow-shorter-history")) {
            allows_shorter_history.set(true);
        }
        Ok(promoted?)
    })
    .await;
}

impl Story {
    /// Starts a cluster of any size on the other machines, and returns the former one.
    fn found_successor(&mut self, file: File) -> Cluster {
        let first = if self.cluster.first() == 1 { 1 + MACHINES } else { 1 };
        let voters = Vec::from_iter(first..first + one_of(&self.random, &[1, 3]));
        let successor = Cluster::found(&mut self.world, voters, file, self.cluster.has_store);
        let former = std::mem::replace(&mut self.cluster, successor);
        self.await_health();
        former
    }

    /// Gives up all disks. The new brokers' files say nothing, or have Kafka's sample value.
    fn start_over(&mut self) {
        self.cluster.cut_power(&mut self.world);
        let file = File { life_ms: one_of(&self.random, &[None, None, Some(WEEK_MS)]), tiers: false };
        self.found_successor(file);
        if file.life_ms.is_some() {
            if self.book.of_cluster.is_none() {
                self.book.carry_over();
            }
            self.book.of_files = file.life_ms;
        }
    }

    fn confirm(&mut self) {
        let has_store = self.cluster.has_store;
        self.ask(async move |client| {
            insist(async || Ok(backup::confirm(&client.admin()).await?)).await;
            if has_store {
                operator::adopt(&client).await;
            }
        });
        self.await_health();
    }

    pub fn back_up(&mut self) {
        let path = self.folder.join(wall_ms().to_string());
        self.backup = Some((path.clone(), self.book.clone()));
        self.ask(async move |client| {
            insist(async || {
                let created = backup::create(&client, &path, 1, false, &|_, _| ()).await?;
                require(created.manifest.is_complete(), "the backup lacks records")
            })
            .await;
        });
    }

    pub fn restore_backup(&mut self) {
        if self.backup.is_none() {
            self.back_up();
        }
        let (path, book) = self.backup.clone().unwrap();
        self.book = book;
        self.start_over();
        self.ask(async move |client| {
            let directory = Directory::open(&path).unwrap();
            let manifest = directory.manifest(None).unwrap();
            insist(async || Ok(backup::restore(&client.admin(), &directory, &manifest, 0, &|_, _| ()).await?)).await;
        });
        self.confirm();
    }

    pub fn recover_from_bucket(&mut self) {
        let generation = self.ask(async |client| operator::await_point(&client).await);
        self.start_over();
        self.ask(async move |client| {
            insist(async || {
                let mut points = operator::points(generation).await;
                let manifest = points.manifest(None).await?;
                Ok(points.restore(&client.admin(), &manifest, 0, &|_, _| ()).await?)
            })
            .await;
        });
        self.confirm();
    }

    /// All disks return to an earlier moment, and the operator adopts the store. What has arrived since must stay there.
    pub fn return_to_image(&mut self) {
        self.ask(async |client| operator::await_point(&client).await);
        self.cluster.cut_power(&mut self.world);
        let image_of = |id| (id, self.world.host(id).disk.process_killed());
        let images = Vec::from_iter(self.cluster.ids().into_iter().map(image_of));
        let book = self.book.clone();
        self.cluster.start_again(&mut self.world);
        self.await_health();
        let newer = self.write(COLD, 0);
        let generation = self.ask(async move |client| {
            operator::await_upload(&client, COLD).await;
            operator::await_point(&client).await
        });

        self.cluster.cut_power(&mut self.world);
        for (id, image) in images {
            self.world.host(id).disk = image;
        }
        self.book = book;
        self.cluster.start_again(&mut self.world);
        self.await_health();
        if self.random.one_in(2) {
            self.write(COLD, 0);
        }
        self.ask(async move |client| {
            operator::await_store(&client, |store| store.earlier_generations.contains(&(generation as i64))).await;
            operator::adopt(&client).await;
        });
        self.pass_days(3);
        let name = format!("newer-{}", wall_ms());
        let found = self.ask(async move |client| {
            operator::restore_topic(&client, COLD, &name, Some(generation)).await;
            let found = operator::read(&client, &name, 0).await;
            operator::delete(&client, &name).await;
            found
        });
        assert_has("the store", &found, &newer);
    }

    /// Mirrors all topics to a cluster whose files choose no retention, and promotes them with or without their source.
    pub fn promote(&mut self) {
        let former = self.found_successor(File { life_ms: None, tiers: self.cluster.has_store });
        let source = client_config(former.first(), &self.random);
        let target = client_config(self.cluster.first(), &self.random);
        let topics = self.book.names();
        let asks_source = self.random.one_in(2);
        self.ask(async move |client| {
            let config = MirrorConfig::new(Selection::new(&topics, "").unwrap());
            let mirroring = tidemark_mirror::run(source.clone(), target, config, std::future::pending());
            let promoting =
                join_all(topics.iter().map(|topic| promote(&client, topic, asks_source.then_some(&source))));
            tokio::select! {
                biased;
                ended = Box::pin(mirroring) => panic!("the mirror has ended: {ended:?}"),
                _ = promoting => {}
            }
        });
        former.cut_power(&mut self.world);
        self.book.carry_over();
        self.book.of_cluster = None;
        self.book.of_files = None;
    }
}
