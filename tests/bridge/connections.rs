//! Many devices that keep their connections.

use harness::{eventually, http::Http, http_retries::Upload, wait::TIMEOUT};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{broker, standalone, stored};

#[test]
fn thousands_of_kept_connections_from_one_address_can_post() {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files }).unwrap();
    // The default limit is half of the open files, and other tests of this process need some, too.
    let count = files.map_or(3000, |files| (files / 3).min(3000));
    let broker = broker().start();
    let (_process, in_front) = standalone(&broker);
    for address in [broker.http().unwrap(), in_front] {
        let mut devices: Vec<_> = (0..count).map(|_| Http::connect(address)).collect();
        for _ in 0..2 {
            devices.iter_mut().for_each(|http| http.send("POST", "/v1/streams/t/records", &[], b"1"));
            devices.iter_mut().for_each(|http| assert_eq!(http.receive().status, 201));
        }
    }
    assert_eq!(stored(&broker), 4 * count);
}

#[test]
fn an_idle_connection_makes_room_for_a_new_one_and_a_busy_one_does_not() {
    let broker = broker().set("tidemark.http.connections.max", "2").start();
    let begin = || Upload::begin(broker.http().unwrap(), "POST /v1/streams/t/records", &[], 1);
    let (busy, mut idle) = (begin().unwrap(), Http::open(&broker));
    assert_eq!(idle.post("t", &[], b"1").status, 201);
    // The idle connection would stay for 75 s, which is longer than this wait.
    let post = || begin().ok()?.finish(b"1").ok().filter(|response| response.status == 201);
    eventually("a third device can post", TIMEOUT / 4, post);
    assert_eq!(busy.finish(b"1").unwrap().status, 201);
}
