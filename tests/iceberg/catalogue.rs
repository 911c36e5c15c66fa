//! The answers of the REST catalogue.

use harness::http::Http;
use serde_json::json;

use super::setup::*;

const TABLES: &str = "/iceberg/v1/namespaces/default/tables";

#[test]
fn the_catalogue_serves_the_newest_metadata_and_refuses_changes() {
    let (broker, bucket) = (broker().http().start(), Bucket::file());
    write(&broker, "t", &readings(0..10));
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..10);
    let mut http = Http::open(&broker);
    assert_eq!(http.get("/iceberg/v1/namespaces").json(), json!({"namespaces": [["default"]]}));
    assert_eq!(http.get("/iceberg/v1/namespaces?parent=default").json(), json!({"namespaces": []}));
    assert_eq!(http.get(TABLES).json(), json!({"identifiers": [{"namespace": ["default"], "name": "lake"}]}));
    assert_eq!(http.get(&format!("{TABLES}/LAKE?snapshots=all")).json()["metadata"], metadata(&bucket));
    for (path, kind) in [
        (format!("{TABLES}/other"), "NoSuchTableException"),
        ("/iceberg/v1/namespaces/other/tables".to_owned(), "NoSuchNamespaceException"),
        ("/iceberg/v1/namespaces/default%1Flake/tables/files".to_owned(), "NoSuchTableException"),
    ] {
        let response = http.get(&path);
        assert_eq!((response.status, &response.json()["error"]["type"]), (404, &kind.into()));
    }
    for (method, path) in [("POST", TABLES), ("DELETE", "/iceberg/v1/namespaces/default/tables/lake")] {
        let mut http = Http::open(&broker);
        http.send(method, path, &[], b"");
        let response = http.receive();
        assert_eq!((response.status, &response.json()["error"]["type"]), (403, &"ForbiddenException".into()));
    }
    cli(&broker, "table delete lake").success();
    assert_eq!(http.get(&format!("{TABLES}/lake")).status, 404);
    assert_eq!(rows(&bucket).len(), 10);
}
