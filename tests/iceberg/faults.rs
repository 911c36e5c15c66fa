//! A table in a bucket has each record once, at whichever request its writer fails.

use harness::bucket::{Fault, Proxy};

use super::setup::*;

/// Calls `disturb` for each request between a start and the commit of new rows. It starts the broker again.
fn at_every_request(disturb: impl Fn(Broker, &Proxy, usize) -> Broker) {
    let bucket = Bucket::s3();
    let (proxied, proxy) = bucket.proxied();
    let mut broker = with_keys(broker(), &proxied).start();
    write(&broker, "t", &readings(0..5));
    create(&broker, &bucket, "--every 1h --keep-snapshots 1s");
    await_readings(&broker, &bucket, 0..5);
    for number in 0.. {
        let written = 5 * number as u64 + 10;
        write(&broker, "t", &readings(written - 5..written));
        broker.kill();
        proxy.reset();
        broker = disturb(broker, &proxy, number);
        await_readings(&broker, &bucket, 0..written);
        let requests = proxy.requests();
        let has_rows = requests.iter().position(|request| request.name.starts_with("data/") && request.bytes > 0);
        // The manifest, its list, the state, the metadata and the hint follow the data.
        if has_rows.is_some_and(|data| number > data + 5) {
            return;
        }
    }
}

#[test]
#[ignore = "needs SeaweedFS"]
fn the_broker_is_killed_at_every_request() {
    at_every_request(|broker, proxy, number| {
        proxy.at(number, |_| Some(Fault::HangAfter));
        let mut broker = broker.restart();
        let began = std::time::Instant::now();
        until("the request is executed", || proxy.hanging() == 1 || began.elapsed().as_secs() > 3);
        broker.kill();
        proxy.heal();
        broker.restart()
    });
}

#[test]
#[ignore = "needs SeaweedFS"]
fn the_answer_to_every_request_is_lost() {
    at_every_request(|broker, proxy, number| {
        proxy.at(number, |_| Some(Fault::LoseAnswer));
        broker.restart()
    });
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_store_that_overwrites_is_refused_and_the_catalogue_has_no_keys() {
    let (bucket, proxy) = Bucket::s3().proxied();
    let broker = with_keys(broker().http(), &bucket).start();
    proxy.fail(Fault::IgnoreCondition);
    run(&broker, &format!("table create lake --from t --to {}", bucket.url())).fails_with("overwrit");
    proxy.heal();
    create(&broker, &bucket, "");
    let loaded = harness::http::Http::open(&broker).get("/iceberg/v1/namespaces/default/tables/lake").json();
    let endpoint = format!("http://{}", proxy.address());
    let expected = serde_json::json!({
        "s3.endpoint": endpoint, "s3.path-style-access": "true", "s3.region": "us-east-1", "client.region": "us-east-1"
    });
    assert_eq!(loaded["config"], expected);
}
