//! Pages in browsers: those of the bridge's own site, behind a proxy too, and those that a setting allows.

use harness::http::{Http, HttpResponse};

use super::broker;

const RECORDS: &str = "/v1/streams/t/records";

fn post(http: &mut Http, headers: &[(&str, &str)]) -> HttpResponse {
    http.post("t", headers, b"x")
}

#[test]
fn pages_of_allowed_origins_are_answered() {
    let allowed = "https://app.example, http://10.1.2.3:3000/";
    let broker = broker().set("tidemark.http.allowed.origins", allowed).start();
    let mut http = Http::open(&broker);
    for origin in ["https://app.example", "http://10.1.2.3:3000"] {
        let response = post(&mut http, &[("Origin", origin)]);
        assert_eq!((response.status, response.header("access-control-allow-origin")), (201, Some(origin)));
        assert_eq!(
            (response.header("vary"), response.header("access-control-expose-headers")),
            (Some("origin"), Some("*"))
        );
        // The page can also read error responses.
        let absent = http.get_with("/v1/streams/absent", &[("Origin", origin)]);
        assert_eq!((absent.status, absent.header("access-control-allow-origin")), (404, Some(origin)));
        let requested = [
            ("Origin", origin),
            ("Access-Control-Request-Method", "POST"),
            ("Access-Control-Request-Headers", "content-type,record-key,record-header-trace"),
        ];
        let response = http.options(RECORDS, &requested);
        assert_eq!((response.status, response.header("access-control-allow-origin")), (204, Some(origin)));
        let methods = response.header("access-control-allow-methods").unwrap();
        assert!(methods.contains("POST") && methods.contains("GET"), "{response:?}");
        assert_eq!(
            response.header("access-control-allow-headers"),
            Some("content-type,record-key,record-header-trace")
        );
        assert!(response.header("access-control-max-age").is_some(), "{response:?}");
    }
    for origin in ["http://app.example", "https://app.example:8443", "https://evil.example", "null"] {
        let response = post(&mut http, &[("Origin", origin)]);
        assert_eq!((response.problem().as_str(), response.header("access-control-allow-origin")), ("forbidden", None));
        assert!(response.json()["detail"].as_str().unwrap().contains("tidemark.http.allowed.origins"), "{response:?}");
        http = Http::open(&broker);
    }
}

#[test]
fn every_origin_can_be_allowed() {
    let broker = broker().set("tidemark.http.allowed.origins", "*").start();
    let mut http = Http::open(&broker);
    for origin in ["https://any.example", "null"] {
        let response = post(&mut http, &[("Origin", origin)]);
        assert_eq!((response.status, response.header("access-control-allow-origin")), (201, Some("*")), "{response:?}");
    }
}

#[test]
fn a_page_behind_a_named_proxy_posts_to_its_own_site() {
    let named = broker().set("tidemark.http.trusted.proxies", "10.0.0.0/8, 127.0.0.1, ::1").start();
    let unnamed = broker().start();
    let origin = ("Origin", "https://plant.example");
    let reported: [&[(&str, &str)]; 5] = [
        &[("X-Forwarded-Host", "plant.example"), ("X-Forwarded-Proto", "https")],
        &[("X-Forwarded-Host", "plant.example:443")],
        &[("Forwarded", "for=192.0.2.1;host=plant.example;proto=https")],
        &[("Forwarded", "for=\"[2001:db8::1]:4711\"; Host=\"plant.example:443\"")],
        // The browser's proxy, and one behind it that is named as well.
        &[("X-Forwarded-For", "192.0.2.1, 10.1.1.1"), ("X-Forwarded-Host", "plant.example, inner")],
    ];
    for headers in reported {
        let headers = [&[origin], headers].concat();
        let response = post(&mut Http::open(&named), &headers);
        assert_eq!(response.status, 201, "{headers:?}: {response:?}");
        assert_eq!(post(&mut Http::open(&unnamed), &headers).problem(), "forbidden", "{headers:?}");
    }
    let foreign: [&[(&str, &str)]; 4] = [
        &[],
        &[("X-Forwarded-Host", "other.example")],
        &[("X-Forwarded-Host", "plant.example"), ("X-Forwarded-Proto", "http")],
        // The first value came from the client itself.
        &[("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-Host", "plant.example, other.example")],
    ];
    for headers in foreign {
        let headers = [&[origin], headers].concat();
        assert_eq!(post(&mut Http::open(&named), &headers).problem(), "forbidden", "{headers:?}");
    }
}

#[test]
fn links_begin_with_the_proxys_prefix() {
    let named = broker().set("tidemark.http.trusted.proxies", "127.0.0.1").start();
    let unnamed = broker().start();
    let prefix = [("X-Forwarded-Prefix", "/log/")];
    let response = post(&mut Http::open(&named), &prefix);
    assert_eq!(response.header("location"), Some("/log/v1/streams/t/partitions/0/records?offset=0&limit=1"));
    let root = Http::open(&named).get_with("/", &prefix).json();
    assert_eq!(root["links"]["streams"], "/log/v1/streams");
    let response = post(&mut Http::open(&unnamed), &prefix);
    assert_eq!(response.header("location"), Some("/v1/streams/t/partitions/0/records?offset=0&limit=1"));
    // A prefix must not lead to another host.
    for bad in ["//evil.example", "https://evil.example", "log", "/a b", "/a\"b"] {
        let response = post(&mut Http::open(&named), &[("X-Forwarded-Prefix", bad)]);
        assert!(response.header("location").unwrap().starts_with("/v1/streams/"), "{bad}: {response:?}");
    }
}
