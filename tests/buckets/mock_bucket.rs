//! A bucket in memory behind a mock, for the answers that no test server gives. It speaks the XML API of Google Cloud
//! Storage, and that of S3 to requests with Amazon's headers.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::FutureExt;
use harness::bucket::Bucket;
use percent_encoding::percent_decode_str;
use tidemark_store::{ErrorKind, Listing, MemoryStore, Store, StoreError};
use tidemark_system::Mutex;

use super::mock::{Mock, refusal};

type Rule = Box<dyn FnMut(&str) -> Option<String> + Send>;

pub struct MockBucket {
    pub mock: Mock,
    pub bucket: Bucket,
    rule: Arc<Mutex<Rule>>,
}

impl MockBucket {
    pub fn start() -> Self {
        let rule: Arc<Mutex<Rule>> = Arc::new(Mutex::new(Box::new(|_| None)));
        let shared = rule.clone();
        let store = MemoryStore::default();
        let mock = Mock::with_bodies(None, move |head, body| {
            if let Some(answer) = shared.lock()(head) {
                return answer.into();
            }
            match serve(&store, head, body).now_or_never().unwrap() {
                Ok(answer) => answer,
                Err(error) if error.kind == ErrorKind::Exists => refusal("412 Failed", "PreconditionFailed").into(),
                Err(_) => refusal("404 Not Found", "NoSuchKey").into(),
            }
        });
        Self { bucket: Bucket::at(mock.address), mock, rule }
    }

    /// Replaces the rule, which gets the head of each request and may answer in place of the bucket.
    pub fn answer(&self, rule: impl FnMut(&str) -> Option<String> + Send + 'static) {
        *self.rule.lock() = Box::new(rule);
    }

    /// Refuses the requests with this method whose head contains `part`. The error is a status and a code.
    pub fn refuse(&self, method: &'static str, part: &str, error: &'static str) {
        let part = part.to_owned();
        self.answer(move |head| {
            (head.starts_with(method) && head.contains(&part)).then(|| refusal(error, &error[4..]))
        });
    }

    pub fn heal(&self) {
        self.answer(|_| None);
    }
}

fn success(status: &str, body: &[u8]) -> Vec<u8> {
    let headers = "connection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT";
    [format!("HTTP/1.1 {status}\r\n{headers}\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
}

async fn serve(store: &MemoryStore, head: &str, body: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    let mut words = head.split(' ');
    let method = words.next().unwrap_or_default();
    let target = percent_decode_str(words.next().unwrap_or_default()).decode_utf8_lossy();
    if let Some((_, query)) = target.split_once('?') {
        let query: BTreeMap<_, _> = query.split('&').filter_map(|pair| pair.split_once('=')).collect();
        let prefix = query.get("prefix").copied().unwrap_or_default();
        return Ok(success("200 OK", xml(prefix, &store.list(prefix.trim_end_matches('/')).await?).as_bytes()));
    }
    let name = target.splitn(3, '/').nth(2).unwrap_or_default();
    let condition = if head.contains("x-amz-date") { "if-none-match: *" } else { "x-goog-if-generation-match: 0" };
    match method {
        "PUT" if head.contains(condition) => store.create(name, body.into()).await?,
        "PUT" => store.put(name, body.into()).await?,
        "DELETE" => {
            store.get(name, None).await?;
            store.delete(name).await?;
        }
        _ => return Ok(part_of(&store.get(name, None).await?, head)),
    }
    Ok(success("200 OK", &[]))
}

fn part_of(object: &[u8], head: &str) -> Vec<u8> {
    let Some((first, last)) = head.lines().find_map(|line| line.strip_prefix("range: bytes=")?.split_once('-')) else {
        return success("200 OK", object);
    };
    let range = first.parse().unwrap()..object.len().min(last.parse::<usize>().unwrap() + 1);
    if range.is_empty() {
        return refusal("416 Invalid", "InvalidRange").into();
    }
    success(&format!("206 Partial\r\ncontent-range: bytes {first}-{}/{}", range.end - 1, object.len()), &object[range])
}

fn xml(prefix: &str, listing: &Listing) -> String {
    let mut entries = String::new();
    for object in &listing.objects {
        let time = jiff::Timestamp::from_millisecond(object.written_ms).unwrap();
        entries += &format!("<Contents><Key>{prefix}{}</Key><Size>{}</Size>", object.name, object.bytes);
        entries += &format!("<LastModified>{time}</LastModified></Contents>");
    }
    for folder in &listing.folders {
        entries += &format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>");
    }
    format!("<ListBucketResult>{entries}</ListBucketResult>")
}
