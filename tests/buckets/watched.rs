//! A store that counts and disturbs the requests of a backup, and the steps that the tests of backups and points share.

use std::{fmt, ops::Range, sync::Arc};

use bytes::Bytes;
use harness::{Broker, block_on, bucket::Bucket, now_ms, topics};
use tidemark_client::{Client, ClientConfig};
use tidemark_operations::backup::{Backups, Identities};
use tidemark_record::Compression;
use tidemark_store::{ErrorKind, Listing, Reply, SharedStore, Store, StoreError};
use tidemark_system::{Environment, Mutex, Random};

use crate::program::{CommandOutput, against, broker, cli};

pub const DAY_MS: i64 = 24 * 3600 * 1000;

#[derive(Clone, Copy, PartialEq)]
pub enum Outcome {
    Passes,
    Fails,
    /// The request takes effect, and the caller gets this error.
    LosesAnswer(ErrorKind),
    Overwrites,
}

type Rule = Box<dyn FnMut(usize, &str) -> Outcome + Send>;

pub struct Watched {
    store: SharedStore,
    rule: Mutex<Rule>,
    requests: Mutex<Vec<String>>,
}

impl Watched {
    pub fn new(bucket: &Bucket) -> Arc<Self> {
        Self::with(bucket, |_, _| Outcome::Passes)
    }

    /// The rule gets the number of each request and a line such as `put NAME`. It runs outside the caller's runtime.
    pub fn with(bucket: &Bucket, rule: impl FnMut(usize, &str) -> Outcome + Send + 'static) -> Arc<Self> {
        Arc::new(Self { store: bucket.store(), rule: Mutex::new(Box::new(rule)), requests: Mutex::default() })
    }

    /// Returns the requests since the last call.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }

    fn send<'a, T: Send + 'a>(
        &self,
        verb: &str,
        name: &str,
        request: impl FnOnce(Outcome) -> Reply<'a, T>,
    ) -> Reply<'a, T> {
        let (number, line) = (self.requests.lock().len(), format!("{verb} {name}"));
        let outcome = std::thread::scope(|scope| scope.spawn(|| self.rule.lock()(number, &line)).join().unwrap());
        self.requests.lock().push(line);
        let reply = (outcome != Outcome::Fails).then(|| request(outcome));
        Box::pin(async move {
            let answer = reply.ok_or(StoreError::new(ErrorKind::Unavailable, "the store is down"))?.await;
            if let Outcome::LosesAnswer(kind) = outcome {
                Err(StoreError::new(kind, "the answer is lost"))
            } else {
                answer
            }
        })
    }
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

impl Store for Watched {
    fn url(&self) -> String {
        self.store.url()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.send("put", name, |_| self.store.put(name, body))
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.send("create", name, |outcome| {
            if outcome == Outcome::Overwrites { self.store.put(name, body) } else { self.store.create(name, body) }
        })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        self.send("get", name, |_| self.store.get(name, range))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        self.send("list", folder, |_| self.store.list(folder))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.send("delete", name, |_| self.store.delete(name))
    }
}

/// Returns a client whose clock is ahead.
pub async fn client_at(broker: &Broker, ahead_ms: i64) -> Client {
    let environment = Environment::new(move || now_ms() + ahead_ms, Random::os());
    Client::connect(ClientConfig::new([broker.kafka().to_string()]).with_environment(environment)).await.unwrap()
}

pub async fn open(store: SharedStore) -> Backups {
    Backups::open(store, None, Identities::default(), |time_ms| time_ms.to_string()).await.unwrap()
}

/// Runs `tidemark backup` with a line in which `URL` stands for the bucket.
pub fn run(bucket: &Bucket, broker: &Broker, line: &str) -> CommandOutput {
    let line = format!("backup {}", line.replacen(" URL", &format!(" {}", bucket.url()), 1));
    let command = against(broker.kafka(), &Vec::from_iter(line.split_whitespace()));
    CommandOutput::of(bucket.configure(command).output().unwrap())
}

/// Starts a broker with a record in each partition of the topic `t`.
pub fn filled(partitions: i32) -> Arc<Broker> {
    let broker = broker().start();
    topics::create(&broker, partitions);
    add(&broker, partitions, "first");
    Arc::new(broker)
}

pub fn add(broker: &Broker, partitions: i32, value: &str) {
    let batch = |index| topics::batch(Compression::None, [(now_ms(), format!("{value} {index}"))]);
    topics::append(broker, (0..partitions).map(|index| (index, batch(index))));
}

/// Returns the records of `t` with their partitions and offsets.
pub fn records(broker: &Broker) -> Vec<String> {
    let mut lines = Vec::from_iter(cli(broker, "consume t --json").success().lines().map(str::to_owned));
    lines.sort();
    lines
}

/// Restores into a new broker, and returns its records.
#[track_caller]
pub fn restored(bucket: &Bucket, arguments: &str) -> Vec<String> {
    let new = broker().start();
    run(bucket, &new, &format!("restore {arguments}")).success();
    records(&new)
}

/// Returns the names of the objects that contain `part`.
pub fn named(bucket: &Bucket, part: &str) -> Vec<String> {
    bucket.objects().into_keys().filter(|name| name.contains(part)).collect()
}

/// Changes one bit in the middle of an object. A second call repairs it.
pub fn flip(bucket: &Bucket, name: &str) {
    let mut body = block_on(bucket.store().get(name, None)).unwrap().to_vec();
    let middle = body.len() / 2;
    body[middle] ^= 1;
    block_on(bucket.store().put(name, body.into())).unwrap();
}

pub fn copy_of(bucket: &Bucket) -> Bucket {
    let copy = Bucket::new();
    for name in bucket.objects().keys() {
        block_on(async { copy.store().put(name, bucket.store().get(name, None).await?).await }).unwrap();
    }
    copy
}
