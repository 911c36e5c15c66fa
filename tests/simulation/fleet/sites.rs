//! The machines of the sites, and what their operator does.

use std::{collections::BTreeMap, path::Path, rc::Rc, time::Duration};

use tidemark::assembly::Settings;
use tidemark_client::Client;
use tidemark_link::{Change, EdgeState, Invitation, Operator};
use tidemark_operations::backup::{self, Directory};
use tidemark_server::os::{disk::sim::SimDisk, random::Random};

use crate::{
    errands::Errands,
    network::{KAFKA_PORT, LINK_PORT, address_of, host_of},
    plan::Plan,
    world::{DATA, World},
};

pub const CORE: i32 = 1;
pub const DEVICE_PORT: u16 = 8081;

/// The sites from the core down. Each is the edge of the one before it.
pub struct Sites {
    pub world: World,
    pub edge: i32,
    /// The sites whose link upwards drops everything.
    outages: BTreeMap<i32, bool>,
    errands: Errands,
}

pub fn name_of(site: i32) -> String {
    format!("s{site}")
}

impl Sites {
    pub fn new(random: Random) -> Self {
        let edge = random.between(2, 3) as i32;
        let mut world = World::of_machines(&Rc::new(Plan::of(&random)), CORE..=edge, random);
        let errands = Errands::new(&mut world);
        (CORE..=edge).for_each(|site| world.kill(site));
        let mut sites = Self { world, edge, outages: BTreeMap::new(), errands };
        (CORE..=edge).for_each(|site| sites.replace(site));
        sites
    }

    /// Lets time pass until a client of a site has done something.
    pub fn ask<T: 'static>(&mut self, site: i32, job: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        self.errands.ask(&mut self.world, site, job)
    }

    pub fn set_outage(&mut self, site: i32, is_down: bool) {
        self.outages.insert(site, is_down);
        self.apply_outages();
    }

    fn apply_outages(&self) {
        for (site, is_down) in &self.outages {
            match is_down {
                true => self.world.sim.partition(host_of(*site), host_of(site - 1)),
                false => self.world.sim.repair(host_of(*site), host_of(site - 1)),
            }
        }
    }

    /// Cuts the power of a site, and starts it with another disk if one is given, and with one further setting.
    pub fn restart(&mut self, site: i32, disk: Option<SimDisk>, further: Option<(&'static str, String)>) {
        self.world.cut_power(site);
        let (is_edge, mut host) = (site == self.edge, self.world.host(site));
        host.disk = disk.unwrap_or_else(|| host.disk.clone());
        host.settings = Box::new(move || {
            let mut settings = Settings::default();
            settings.set("listeners", &address_of(site, KAFKA_PORT));
            let fixed = [("tidemark.http.listener", "none"), ("log.dirs", DATA), ("offsets.topic.num.partitions", "1")];
            fixed.into_iter().for_each(|(key, value)| settings.set(key, value));
            further.iter().for_each(|(key, value)| settings.set(key, value));
            match is_edge {
                true => settings.set("tidemark.devices.http.listeners", &address_of(site, DEVICE_PORT)),
                false => settings.set("tidemark.edge.listener", &address_of(site, LINK_PORT)),
            }
            if site != CORE && further.as_ref().is_none_or(|(key, _)| *key != "cluster.id") {
                settings.set("tidemark.join.timeout.ms", "6000");
                settings.set("tidemark.join.managed", "true");
            }
            settings
        });
        drop(host);
        self.world.start(site);
        self.apply_outages();
    }

    /// Waits until a site has set up its link, so that its next start needs no token.
    pub fn await_link(&mut self, site: i32) {
        self.ask(site, async |client| {
            let operator = Operator(client);
            while !operator
                .describe(None)
                .await
                .is_ok_and(|own| own.uplink.is_none_or(|uplink| !uplink.fingerprint.is_empty()))
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
    }

    fn token(&mut self, site: i32) -> Option<(&'static str, String)> {
        let invitation = Invitation {
            name: name_of(site),
            valid_ms: 86_400_000,
            replaces: true,
            adopts: true,
            ..Invitation::default()
        };
        self.await_link(site - 1);
        let token =
            self.ask(site - 1, async |client| Operator(client).change(Change::Invite(invitation)).await.unwrap().token);
        Some(("tidemark.join.token", token?))
    }

    pub fn replace(&mut self, site: i32) {
        let token = if site == CORE { None } else { self.token(site) };
        self.restart(site, Some(SimDisk::new()), token);
        self.await_link(site);
        if site == CORE {
            super::managed::keep_private(self);
        }
    }

    pub fn back_up(&mut self, site: i32, path: &Path) {
        let path = path.to_owned();
        self.ask(site, async move |client| drop(backup::create(&client, &path, 1, false, &|_, _| ()).await.unwrap()));
    }

    pub fn restore(&mut self, site: i32, path: &Path) {
        let directory = Directory::open(path).unwrap();
        let manifest = directory.manifest(None).unwrap();
        self.restart(site, Some(SimDisk::new()), Some(("cluster.id", manifest.cluster_id.clone())));
        if site != self.edge {
            self.await_link(site);
        }
        self.ask(site, async move |client| {
            backup::restore(&client.admin(), &directory, &manifest, 0, &|_, _| ()).await.unwrap();
            backup::confirm(&client.admin()).await.unwrap();
        });
        if site != CORE {
            self.restart(site, None, None);
        }
    }

    /// Ends the outage of a site, and waits until it is online. If keys were replaced, the operator admits the one that
    /// knocks, or gives the site a new token when the other side has another key.
    pub fn connect(&mut self, site: i32, may_help: bool) {
        self.set_outage(site, false);
        for second in 0..300 {
            self.await_link(site);
            let uplink = self.ask(site, async |client| Operator(client).describe(None).await.unwrap().uplink.unwrap());
            let is_known = self.ask(site - 1, async move |client| {
                let (operator, name) = (Operator(client), name_of(site));
                let overview = operator.describe(None).await.unwrap_or_default();
                if may_help && overview.knocks.iter().any(|knock| knock.fingerprint == uplink.fingerprint) {
                    operator
                        .admit(
                            Invitation { name, replaces: true, adopts: true, ..Invitation::default() },
                            uplink.fingerprint,
                        )
                        .await
                        .unwrap();
                }
                overview.edges.iter().any(|edge| edge.state == EdgeState::Online)
            });
            if is_known && uplink.connected_to.is_some() {
                return;
            } else if may_help
                && second % 50 == 5
                && uplink.error.is_some_and(|error| error.contains("does not have the key"))
            {
                let token = self.token(site);
                self.restart(site, None, token);
            }
            self.world.pass(1000);
        }
        panic!("site {site} does not come online");
    }
}
