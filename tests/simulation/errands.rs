//! Lets a story wait for one client at a time, while the world goes on.

use std::{cell::RefCell, rc::Rc, time::Duration};

use futures_util::{FutureExt, future::LocalBoxFuture};
use tidemark_client::{Client, ClientConfig, Connector, Environment};
use tidemark_server::os::random::Random;
use tokio::sync::mpsc;

use crate::{
    network::{KAFKA_PORT, address_of, connect, host_of},
    world::{CLIENTS, World, wall_ms},
};

/// No job takes longer on a cluster that runs.
const JOB_MS_MAX: u64 = 120_000;

/// The queue of the clients' host.
pub struct Errands(mpsc::UnboundedSender<LocalBoxFuture<'static, ()>>);

/// Returns the settings of a client that begins at a broker.
pub fn client_config(broker: i32, random: &Random) -> ClientConfig {
    let config =
        ClientConfig { connector: Connector::new(connect), ..ClientConfig::new([address_of(broker, KAFKA_PORT)]) };
    config.with_environment(Environment::new(wall_ms, Random::seeded(random.u64())))
}

impl Errands {
    pub fn new(world: &mut World) -> Self {
        let (jobs, mut queued) = mpsc::unbounded_channel::<LocalBoxFuture<'static, ()>>();
        world.sim.client(host_of(CLIENTS), async move {
            while let Some(job) = queued.recv().await {
                job.await;
            }
            Ok(())
        });
        Self(jobs)
    }

    /// Runs a job after the earlier ones.
    pub fn start(&self, job: impl Future<Output = ()> + 'static) {
        assert!(self.0.send(job.boxed_local()).is_ok());
    }

    /// Lets time pass until a client of a broker has done something.
    #[track_caller]
    pub fn ask<T: 'static>(&self, world: &mut World, broker: i32, job: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        let result = Rc::new(RefCell::new(None));
        let config = client_config(broker, &world.random);
        let done = result.clone();
        let job = async move {
            let value = loop {
                match Client::connect_once(config.clone()).await {
                    Ok(client) => break job(client).await,
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            };
            done.replace(Some(value));
        };
        self.start(job);
        match world.pass_until(JOB_MS_MAX, |_, _| result.take()) {
            Some(value) => value,
            None => panic!("broker {broker} does not serve its client"),
        }
    }
}
