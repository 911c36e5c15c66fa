//! The Iceberg catalogue shows a table only to those who may read all its topics.

use harness::{bucket::Bucket, until};

use super::setup::{PASSWORD, embedded, standalone, start};

const LIST: &str = "GET /iceberg/v1/namespaces/default/tables";
const LOAD: &str = "GET /iceberg/v1/namespaces/default/tables/lake";

#[test]
fn the_catalogue_needs_a_login_with_read_on_all_topics() {
    let (broker, bucket) = (start(), Bucket::file());
    let (_process, in_front) = standalone(&broker, "");
    for line in ["topic create a.lake b.lake", "acl allow bob read a.lake", "acl allow alice read *"] {
        broker.run(line).success();
    }
    broker.run(&format!("table create lake --from *.lake --to {}", bucket.url())).success();
    for https in [embedded(&broker), in_front] {
        let refused = https.basic("alice", "wrong").expect(401, LOAD, "");
        assert_eq!(refused.json()["error"]["type"], "NotAuthorizedException");
        assert!(refused.header("www-authenticate").is_some());
        https.basic("bob", PASSWORD).expect(404, LOAD, "");
        assert_eq!(https.basic("bob", PASSWORD).expect(200, LIST, "").json()["identifiers"], serde_json::json!([]));
        assert_eq!(https.basic("alice", PASSWORD).expect(200, LOAD, "").json()["metadata"]["location"], bucket.url());
    }
    // The table keeps the rows of a deleted topic.
    until("the table has its topics", || {
        crate::iceberg::setup::metadata(&bucket)["properties"]["tidemark.version"] != "1"
    });
    broker.run("topic delete b.lake").success();
    embedded(&broker).basic("bob", PASSWORD).expect(404, LOAD, "");
}
