//! Entity tags of closed ranges, and conditional commits of group offsets.

use harness::http_retries::Upload;

use super::with_topic;

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_range_keeps_its_tag_while_the_log_grows() {
    const RANGE: &str = "/v1/streams/t/partitions/0/records?offset=0&limit=2";
    let (_broker, mut http) = with_topic(1).await;
    http.post("t", &[], b"1");
    let open = http.get(RANGE);
    assert_eq!((open.header("etag"), open.header("cache-control")), (None, Some("no-store")));
    http.post("t", &[], b"2");
    let closed = http.get(RANGE);
    let unchanged = ("If-None-Match", closed.header("etag").unwrap());
    http.post("t", &[], b"3");
    let cached = http.get_with(RANGE, &[unchanged]);
    assert_eq!((cached.status, cached.header("cache-control")), (304, Some("max-age=60")));
    assert_eq!(http.get_with(RANGE, &[unchanged, ("Accept", "application/cbor")]).status, 200);
    assert_eq!(http.get("/v1/streams/t/partitions/0/records?tail=2&limit=2").header("etag"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn group_offsets_change_only_if_the_precondition_holds() {
    const OFFSET: &str = "/v1/groups/g/offsets/t/0";
    let (broker, mut http) = with_topic(1).await;
    let change = |method: &str, headers: &[(&str, &str)], body: &str| {
        let request = Upload::begin(broker.http().unwrap(), &format!("{method} {OFFSET}"), headers, body.len());
        request.unwrap().finish(body.as_bytes()).unwrap().status
    };
    assert_eq!(http.get(OFFSET).problem(), "no-committed-offset");
    assert_eq!(change("PUT", &[("If-Match", "*")], r#"{"offset":1}"#), 412);
    assert_eq!(change("PUT", &[], r#"{"offset":-1}"#), 400);
    assert_eq!([204, 412], [(); 2].map(|()| change("PUT", &[("If-None-Match", "*")], r#"{"offset":1}"#)));
    let mut statuses = std::thread::scope(|scope| {
        let racers = [(); 4].map(|()| scope.spawn(|| change("PUT", &[("If-Match", "\"1\"")], r#"{"offset":5}"#)));
        racers.map(|racer| racer.join().unwrap())
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [204, 412, 412, 412]);
    assert_eq!(broker.client().await.admin().group_offsets("g").await.unwrap()[0].offset, 5);
    assert_eq!(http.get(OFFSET).header("etag"), Some("\"5\""));
    assert_eq!(change("DELETE", &[("If-Match", "\"1\"")], ""), 412);
    assert_eq!([204, 404], [(); 2].map(|()| change("DELETE", &[], "")));
}
