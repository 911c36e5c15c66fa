//! The five requests of a store, also under faults.

use std::{
    fs::{self, File},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::join_all;
use harness::{
    block_on,
    bucket::{Bucket, Fault, Kind},
    until,
};
use tidemark_store::{ErrorKind, Listing, MemoryStore, OBJECT_BYTES_MAX, Store, require_conditions};
use tidemark_system::Random;

/// Sends every kind of request to an empty store.
pub async fn assert_usual_answers(store: &dyn Store) {
    assert_eq!(store.list("").await.unwrap(), Listing::default());
    for name in ["a/b/c", "a/b-1/c", "a/ü +%41*", "a/x", "ab"] {
        store.create(name, "old".into()).await.unwrap();
    }
    store.put("a/x", "0123456789".into()).await.unwrap();
    store.put("empty", Bytes::new()).await.unwrap();
    assert_eq!(store.create("a/x", "new".into()).await.unwrap_err().kind, ErrorKind::Exists);
    assert_eq!(store.get("empty", None).await.unwrap(), "");
    for (range, expected) in [(0..10, "0123456789"), (3..5, "34"), (0..0, ""), (10..10, "")] {
        assert_eq!(store.get("a/x", Some(range)).await.unwrap(), expected);
    }
    for (name, range) in [("a/x", Some(5..11)), ("a/x", Some(10..12)), ("a/x", Some(20..22)), ("a/y", None)] {
        let error = store.get(name, range).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Missing, "{error}");
    }
    let listing = store.list("a").await.unwrap();
    let objects: Vec<_> = listing.objects.iter().map(|object| (object.name.as_str(), object.bytes)).collect();
    assert_eq!(objects, [("x", 10), ("ü +%41*", 3)]);
    assert_eq!(listing.folders, ["b", "b-1"]);
    assert!(listing.objects[0].written_ms.abs_diff(harness::now_ms()) < 60_000);
    for _ in 0..2 {
        store.delete("a/x").await.unwrap();
    }
    assert_eq!(store.get("a/x", None).await.unwrap_err().kind, ErrorKind::Missing);
    require_conditions(store, &Random::os()).await.unwrap();
}

#[tokio::test]
async fn a_real_store_answers_like_the_one_in_memory() {
    let bucket = Bucket::new();
    assert_usual_answers(&*bucket.store()).await;
    assert_usual_answers(&MemoryStore::default()).await;
    for name in ["a/../b", "a//b", "a/", ""] {
        assert_eq!(bucket.store().get(name, None).await.unwrap_err().kind, ErrorKind::Refused);
    }
}

#[tokio::test]
async fn one_of_many_writers_creates_a_name() {
    let bucket = Bucket::new();
    let stores: Vec<_> = (0..4).map(|_| bucket.store()).collect();
    // SeaweedFS lets each loser wait for a second or more.
    for name in (0..2).map(|round| format!("{round}/contested")) {
        let results = join_all(stores.iter().zip(0..).map(|(store, id)| store.create(&name, vec![id].into()))).await;
        let winner = usize::from(stores[0].get(&name, None).await.unwrap()[0]);
        for (id, result) in results.into_iter().enumerate() {
            assert_eq!(result.err().map(|error| error.kind), (id != winner).then_some(ErrorKind::Exists));
        }
    }
}

#[tokio::test]
async fn a_directory_keeps_neither_leftovers_nor_empty_folders() {
    let bucket = Bucket::file();
    let (store, root) = (&bucket.store(), bucket.path().unwrap());
    fs::write(root.join(".tidemark-partial-killed"), "half").unwrap();
    let running = File::create(root.join(".tidemark-partial-running")).unwrap();
    running.lock().unwrap();
    let writers = ["a/b/1", "a/b/2", "a/c/3"].map(async |name| {
        for _ in 0..20 {
            store.create(name, "x".into()).await.unwrap();
            store.delete(name).await.unwrap();
        }
    });
    join_all(writers).await;
    let left: Vec<_> = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, [".tidemark-partial-running"]);
    assert_eq!(store.list("").await.unwrap(), Listing::default());
}

#[tokio::test]
async fn a_huge_file_is_read_only_in_ranges() {
    let bucket = Bucket::file();
    File::create(bucket.path().unwrap().join("huge")).unwrap().set_len(OBJECT_BYTES_MAX + 1).unwrap();
    assert!(bucket.store().get("huge", None).await.unwrap_err().message.contains("at most 512 MiB"));
    assert_eq!(bucket.store().get("huge", Some(1..9 << 20)).await.unwrap().len(), (9 << 20) - 1);
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn a_large_object_takes_one_request_in_each_direction() {
    let (bucket, proxy) = Bucket::s3().proxied();
    let pattern: Vec<u8> = (0..=250).collect();
    let (store, body, began) = (bucket.store(), Bytes::from(pattern.repeat(1 << 18)), Instant::now());
    store.create("large", body.clone()).await.unwrap();
    let written = began.elapsed();
    assert!(store.get("large", None).await.unwrap() == body);
    println!("{} bytes were written in {written:?} and read in {:?}", body.len(), began.elapsed() - written);
    assert_eq!((proxy.requests().len(), proxy.answered_bytes()), (2, body.len() as u64));
    assert_eq!(bucket.store().create("large", body).await.unwrap_err().kind, ErrorKind::Exists);
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn a_short_fault_is_hidden_and_a_lasting_one_is_temporary() {
    let (bucket, proxy) = Bucket::s3().proxied();
    let store = bucket.store();
    proxy.at(0, |_| Some(Fault::LoseAnswer));
    assert_eq!(store.create("a", "content".into()).await.unwrap_err().kind, ErrorKind::Exists);
    for fault in [Fault::Unavailable, Fault::CutBody, Fault::LoseAnswer] {
        proxy.reset();
        proxy.at(0, move |_| Some(fault));
        assert_eq!(store.get("a", None).await.unwrap(), "content");
        proxy.fail(fault);
        assert_eq!(store.get("a", None).await.unwrap_err().kind, ErrorKind::Unavailable);
        assert_eq!(store.list("").await.unwrap_err().kind, ErrorKind::Unavailable);
        assert_eq!((proxy.count(Kind::Get), proxy.count(Kind::List)), (2 + 4, 4), "{fault:?}");
    }
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_hung_request_ends_when_it_is_dropped_or_after_30_seconds() {
    let (bucket, proxy) = Bucket::s3().proxied();
    let (store, began) = (bucket.store(), Instant::now());
    proxy.fail(Fault::Hang);
    let mut request = store.get("a", None);
    assert!(futures_util::FutureExt::now_or_never(&mut request).is_none());
    until("the request arrives, although its caller has no runtime", || proxy.hanging() == 1);
    drop(request);
    harness::eventually("its connection closes", Duration::from_secs(15), || (proxy.hanging() == 0).then_some(()));
    let error = block_on(store.put("a", "x".into())).unwrap_err();
    assert!(error.kind == ErrorKind::Unavailable && error.message.contains("no progress for 30s"), "{error}");
    assert!((30..55).contains(&began.elapsed().as_secs()));
}
