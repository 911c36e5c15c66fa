//! `/ready` fails when writes do. `tests/replication/http.rs` covers lost replicas.

use harness::http::Http;

use super::broker;

#[test]
fn a_broker_whose_disk_is_full_is_healthy_but_not_ready() {
    let broker = broker().set("tidemark.disk.reserve.bytes", &(1_u64 << 60).to_string()).start();
    let mut http = Http::open(&broker);
    let ready = http.get("/ready");
    assert_eq!((ready.status, ready.header("retry-after")), (503, Some("1")));
    assert_eq!(ready.json()["kafka_error"], 56);
    assert_eq!(http.get("/healthy").status, 200);
}
