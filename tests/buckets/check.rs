//! `tidemark store check` accepts a store that works, and says what is wrong with any other.

use std::{fs, sync::Arc, time::UNIX_EPOCH};

use harness::{
    block_on,
    bucket::{Bucket, Fault, Kind},
};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use serde_json::json;
use tidemark_store::ErrorKind;

use super::{
    mock::{Mock, refusal, response},
    mock_bucket::MockBucket,
};
use crate::program::{self, CommandOutput};

fn check(bucket: &Bucket, options: &[&str]) -> CommandOutput {
    let mut command = bucket.configure(program::command(&["store", "check", &bucket.url()]));
    CommandOutput::of(command.args(options).output().unwrap())
}

#[test]
fn a_check_leaves_nothing_behind() {
    let bucket = Bucket::new();
    if let Some(folder) = bucket.path().map(|path| path.join("_tidemark-check")) {
        fs::create_dir(&folder).unwrap();
        fs::File::create(folder.join("00000000000000aa")).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    assert!(check(&bucket, &[]).success().contains("and so do conditional writes"));
    assert_eq!(check(&bucket, &["--json"]).json(), json!({"url": bucket.url(), "refuses_overwrites": true}));
    assert_eq!(bucket.objects(), [].into());
}

#[test]
fn a_wrong_url_is_explained() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let below_file = format!("file://{}/store", file.path().display());
    for (url, error) in
        [("ftp://lake", "must be s3://"), ("file://lake", "three slashes"), (&below_file, "check the path")]
    {
        program::without_broker(&["store", "check", url]).fails_with(error);
    }
}

#[test]
fn the_cause_of_a_refusal_is_named_and_no_object_seems_missing() {
    let cases = [
        (refusal("404 Not Found", "NoSuchBucket"), "has no bucket `tests`"),
        (refusal("301 Moved\r\nx-amz-bucket-region: eu-west-1", "PermanentRedirect"), "set the region to eu-west-1"),
        (refusal("403 Forbidden\r\ndate: noon", "RequestTimeTooSkewed"), "shows noon; correct the clock"),
        (refusal("400 Bad Request", "ExpiredToken"), "has expired"),
        (response("404 Not Found", "<html>"), "check the endpoint"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9999999999\r\n\r\n".to_owned(), "at most 512 MiB"),
    ];
    for (answer, error) in cases {
        let bucket = Bucket::at(Mock::start(None, move |_| answer.clone()).address);
        check(&bucket, &[]).fails_with(error);
        assert_eq!(block_on(bucket.store().get("a", None)).unwrap_err().kind, ErrorKind::Refused);
    }
}

#[test]
#[allow(deprecated, reason = "ring is the provider that the program uses")]
fn a_write_has_a_digest_and_goes_only_to_a_trusted_server() {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let tls = ServerConfig::builder().with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key);
    let mock = Mock::start(Some(Arc::new(tls.unwrap())), |_| refusal("404 Not Found", "NoSuchBucket"));
    let (bucket, endpoint) = (Bucket::at(mock.address), format!("--s3-endpoint=https://{}", mock.address));
    check(&bucket, &[&endpoint]).fails_with("the store's CA file");
    assert_eq!(mock.heads().concat(), "");
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, own.cert.pem()).unwrap();
    check(&bucket, &[&endpoint, "--s3-ca-file", file.path().to_str().unwrap()]).fails_with("has no bucket");
    assert!(mock.heads().concat().contains("x-amz-checksum-sha256: "));
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_wrong_key_a_missing_permission_and_ignored_conditions_are_named() {
    let (bucket, proxy) = Bucket::s3().proxied();
    for (variable, error) in [("AWS_ACCESS_KEY_ID", "check its id"), ("AWS_SECRET_ACCESS_KEY", "check the secret key")]
    {
        let mut command = bucket.configure(program::command(&["store", "check", &bucket.url()]));
        CommandOutput::of(command.env(variable, "wrong").output().unwrap()).fails_with(error);
    }
    let permissions = [
        (Kind::Put, "PutObject"),
        (Kind::Get, "GetObject"),
        (Kind::List, "ListBucket"),
        (Kind::Delete, "DeleteObject"),
    ];
    for (kind, permission) in permissions {
        proxy.on_request(move |request| (request.kind == kind).then_some(Fault::Forbidden));
        check(&bucket, &[]).fails_with(&format!("needs the permission s3:{permission}"));
    }
    proxy.fail(Fault::IgnoreCondition);
    check(&bucket, &[]).fails_with("If-None-Match");
}

#[test]
fn a_store_on_which_a_broker_would_fail_does_not_pass() {
    let cloud = MockBucket::start();
    check(&cloud.bucket, &[]).success();
    cloud.refuse("GET", "-unused ", "403 AccessDenied");
    check(&cloud.bucket, &[]).fails_with("does not answer 404 for a missing object");
    cloud.refuse("PUT", "content-length: 2097", "413 TooLarge");
    check(&cloud.bucket, &[]).fails_with("takes no object of this size");
    for (method, error) in [("PUT", "that was replaced"), ("DELETE", "that was deleted")] {
        let is_ignored = move |head: &str| head.starts_with(method) && !head.contains("if-none-match");
        cloud.answer(move |head| is_ignored(head).then(|| response("200 OK\r\netag: 1", "")));
        check(&cloud.bucket, &[]).fails_with(error);
    }
}

#[test]
fn options_variables_and_settings_choose_the_address_and_the_headers() {
    let mock = Mock::start(None, |_| refusal("403 Forbidden", "AccessDenied"));
    let bucket = Bucket::at(mock.address);
    check(&bucket, &["--s3-sse", "rot13"]).fails_with("SSE must be");
    check(&bucket, &["--s3-addressing", "virtual"]).fails_with("give the endpoint a host name");
    check(&bucket, &["--s3-sse-kms-key-id", "alias/a", "--s3-checksum", "none"]).error();
    let head = mock.heads().pop().unwrap();
    assert!(head.contains("encryption: aws:kms") && head.contains("key-id: alias/a") && !head.contains("checksum"));

    // The host 127.0.0.1 begins with the name of this bucket.
    let mut command = bucket.configure(program::command(&["store", "check", "s3://127/core"]));
    command.env("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true").env("AWS_SERVER_SIDE_ENCRYPTION", "AES256");
    command.env("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED").output().unwrap();
    let head = mock.heads().pop().unwrap();
    assert!(head.starts_with("PUT /core/") && head.contains("encryption: AES256") && !head.contains("checksum"));

    let options = super::tiering::setup::tiered(program::broker(), &bucket);
    let broker =
        options.set("tidemark.remote.sse", "aws:kms:dsse").set("tidemark.remote.checksum", "crc64nvme").start();
    program::cli(&broker, "produce t x").success();
    let has_both = |head: &String| head.contains("encryption: aws:kms:dsse") && head.contains("checksum-crc64nvme: ");
    harness::until("the broker writes", || mock.heads().iter().any(has_both));
}
