//! Hashes and verifies passwords. bcrypt takes about 50 ms, so it has threads, a queue and a cache.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ring::{
    digest::{SHA256, SHA512},
    rand::{SystemRandom, generate},
};
use serde_json::Value;
use subtle::ConstantTimeEq;
use tidemark_server_gateway::{LocalBroker, digest};
use tidemark_system::Mutex;
use tokio::{
    sync::{Semaphore, oneshot},
    time::Instant,
};

use crate::{
    error::{Cause, Result},
    schema::{base64, bytes, object, text},
};

const COST: u32 = 10;
const BCRYPT_BYTES_MAX: usize = 72;
/// The checks that may wait in one queue.
const QUEUE_MAX: usize = 32;
/// The queues of the credentials that have failed recently, and of other credentials from an address that has. Devices
/// share addresses, so the two are apart. No tenant has these names.
const SUSPECTS: [&str; 2] = ["/credentials", "/addresses"];
const SUSPECTED_FOR: Duration = Duration::from_secs(60);
/// The entries of each cache. Beyond that, a new one replaces an arbitrary old one.
const ENTRIES_MAX: usize = 200_000;

fn random() -> Result<[u8; 16]> {
    let bytes = generate(&SystemRandom::new())
        .map_err(|_| Cause::Unavailable.because("the operating system provides no random numbers"))?;
    Ok(bytes.expose())
}

/// Returns a password, and the secret that the registry stores for it. It has 128 random bits, so a quick hash is enough.
///
/// # Errors
/// The system has no random numbers.
pub fn generate_password() -> Result<(String, Value)> {
    let (password, salt) = (format!("{:032x}", u128::from_be_bytes(random()?)), random()?);
    let hash = ring::digest::digest(&SHA512, &[&salt, password.as_bytes()].concat());
    Ok((
        password,
        object(&mut [
            ("hash-function", "sha-512".into()),
            ("salt", base64(&salt)),
            ("pwd-hash", base64(hash.as_ref())),
        ]),
    ))
}

/// Checks a secret whose password the caller has hashed.
pub(crate) fn check_hash(secret: &Value) -> Result {
    let (hash, has_valid_salt) = (&secret["pwd-hash"], secret["salt"].is_null() || bytes(&secret["salt"]).is_some());
    let has_len = |len| {
        Cause::Invalid.unless(
            bytes(hash).is_some_and(|hash| hash.len() == len) && has_valid_salt,
            "pwd-hash must be the digest in Base64, and salt must be Base64",
        )
    };
    match text(&secret["hash-function"]) {
        "sha-256" => has_len(32),
        "sha-512" => has_len(64),
        "bcrypt" => {
            let is_cheap =
                text(hash).parse().is_ok_and(|parts: bcrypt::HashParts| (4..=COST).contains(&parts.get_cost()));
            Cause::Invalid.unless(
                is_cheap && text(hash).starts_with("$2a$"),
                "a bcrypt hash must begin with $2a$ and have a cost from 4 to 10",
            )
        }
        _ => Err(Cause::Invalid
            .because("a password needs pwd-plain, or pwd-hash with the hash-function sha-256, sha-512 or bcrypt")),
    }
}

pub(crate) fn check_plain(password: &str) -> Result {
    Cause::Invalid.unless((1..=BCRYPT_BYTES_MAX).contains(&password.len()), "a password must have 1 to 72 bytes")
}

pub(crate) struct Passwords {
    broker: Arc<dyn LocalBroker>,
    /// Makes the digests in the caches unpredictable.
    key: [u8; 16],
    /// The last correct password or token for each hash or key.
    correct: Mutex<BTreeMap<u128, u128>>,
    /// The last failure of each address and hash.
    failures: Mutex<BTreeMap<u128, Instant>>,
    /// Each queue lets only a few of its checks wait for a thread, so a long one delays the others little.
    queues: Mutex<BTreeMap<String, Arc<Semaphore>>>,
    threads: Arc<Semaphore>,
    thread_count: usize,
}

fn insert<T>(cache: &Mutex<BTreeMap<u128, T>>, key: u128, value: T) {
    let mut cache = cache.lock();
    if cache.len() >= ENTRIES_MAX
        && let Some(old) = cache.range(key..).next().or(cache.first_key_value()).map(|(old, _)| *old)
    {
        cache.remove(&old);
    }
    cache.insert(key, value);
}

impl Passwords {
    pub fn new(broker: Arc<dyn LocalBroker>) -> Result<Self> {
        let thread_count = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1));
        let (correct, failures, queues) = Default::default();
        Ok(Self {
            broker,
            key: random()?,
            correct,
            failures,
            queues,
            threads: Arc::new(Semaphore::new(thread_count)),
            thread_count,
        })
    }

    fn digest(&self, parts: [&str; 2]) -> u128 {
        digest(&[&self.key, parts[0].as_bytes(), &[0], parts[1].as_bytes()])
    }

    /// Compares with the last correct password or token, if there was one.
    pub fn recalls(&self, stored: &str, given: &str) -> Option<bool> {
        let known = self.digest([stored, ""]);
        let known = self.correct.lock().get(&known).copied()?;
        Some(known == self.digest([stored, given]))
    }

    pub fn remember(&self, stored: &str, given: &str) {
        insert(&self.correct, self.digest([stored, ""]), self.digest([stored, given]));
    }

    /// `work` returns the hash, or `None` for a wrong password.
    async fn compute(&self, queue: &str, work: Box<dyn FnOnce() -> Option<String> + Send>) -> Result<Option<String>> {
        const BUSY: &str = "too many passwords wait to be checked; try again";
        let queue = {
            let (mut queues, width) =
                (self.queues.lock(), if SUSPECTS.contains(&queue) { 1 } else { self.thread_count });
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            queues.entry(queue.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(width))).clone()
        };
        Cause::Unavailable.unless(Arc::strong_count(&queue) <= QUEUE_MAX, BUSY)?;
        let (permits, (sender, result)) =
            ((queue.acquire_owned().await, self.threads.clone().acquire_owned().await), oneshot::channel());
        self.broker.compute(Box::new(move || drop((sender.send(work()), permits))));
        result.await.map_err(|_| Cause::Unavailable.because(BUSY))
    }

    pub async fn hash(&self, tenant: &str, password: String) -> Result<Value> {
        let salt = random()?;
        let work =
            move || Some(bcrypt::hash_with_salt(password, COST, salt).ok()?.format_for_version(bcrypt::Version::TwoA));
        Ok(self.compute(tenant, Box::new(work)).await?.into())
    }

    pub async fn verify(
        &self,
        secret: &Value,
        password: &str,
        tenant: &str,
        address: std::net::IpAddr,
    ) -> Result<bool> {
        let (function, hash) = (text(&secret["hash-function"]), text(&secret["pwd-hash"]));
        if function != "bcrypt" {
            let salted = [&bytes(&secret["salt"]).unwrap_or_default(), password.as_bytes()].concat();
            let given = ring::digest::digest(if function == "sha-256" { &SHA256 } else { &SHA512 }, &salted);
            return Ok(given.as_ref().ct_eq(&bytes(&secret["pwd-hash"]).unwrap_or_default()).into());
        } else if let Some(known) = self.recalls(hash, password) {
            return Ok(known);
        } else if check_plain(password).is_err() || password.contains('\0') {
            // With these, several passwords would fit one hash.
            return Ok(false);
        }
        let marks = [self.digest([hash, ""]), self.digest([tenant, &address.to_string()])];
        let suspicion =
            marks.iter().position(|mark| self.failures.lock().get(mark).is_some_and(|at| at.elapsed() < SUSPECTED_FOR));
        let (stored, given) = (hash.to_owned(), password.to_owned());
        let work = Box::new(move || bcrypt::verify(given, &stored).ok()?.then_some(stored));
        let is_correct = self.compute(suspicion.map_or(tenant, |kind| SUSPECTS[kind]), work).await?.is_some();
        match is_correct {
            true => self.remember(hash, password),
            false => marks.into_iter().for_each(|mark| insert(&self.failures, mark, Instant::now())),
        }
        Ok(is_correct)
    }
}
