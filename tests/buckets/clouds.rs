//! `gs://` against a mock and `az://` against Azurite. Every service that could be asked for keys is a mock on loopback.

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    os::unix::fs::PermissionsExt,
    process::Command,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{Process, free_address, now_ms};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;
use serde_json::json;
use tidemark_store::StoreConfig;

use super::{
    mock::{Mock, refusal, response},
    mock_bucket::MockBucket,
    tiering::setup::*,
};
use crate::program::{self, CommandOutput};

type Variables<'a> = &'a [(&'a str, &'a str)];

const ACCOUNT_KEY: &[u8] = b"a key for tests";

/// Runs a command with only these variables.
fn run(line: &str, variables: Variables<'_>) -> CommandOutput {
    let mut command = program::command(&Vec::from_iter(line.split_whitespace()));
    CommandOutput::of(command.env_clear().envs(variables.iter().copied()).output().unwrap())
}

/// Tiers a topic, backs it up and exports it, and restores both the backup and a recovery point.
fn use_for_everything(url: &str, variables: Variables<'_>) {
    run(&format!("store check {url}"), variables).success();
    let start = || {
        let options = variables.iter().fold(broker(), |options, (name, value)| options.environment(name, value));
        let options = options.set("tidemark.remote.url", &format!("{url}/core")).set("tidemark.remote.topics", "cold");
        let options = options.set("tidemark.remote.upload.ms", "30").set("tidemark.remote.recovery.ms", "200");
        options.set("log.local.retention.bytes", "0").set("log.retention.check.interval.ms", "100").start()
    };
    let old = start();
    for first in [0, 5] {
        write_cold(&old, first..first + 5);
        run(&format!("backup create {url}/backups --keep 1 -b {}", old.kafka()), variables).success();
        assert!(run(&format!("export cold -o {url}/lake -b {}", old.kafka()), variables).success().contains("5 rows"));
    }
    let now_ms = now_ms();
    until("there is a point", || cli(&old, "store status --json").json()["recovery_point_ms"].as_i64() > Some(now_ms));
    drop(old);
    for folder in ["core", "backups"] {
        let new = start();
        run(&format!("backup verify {url}/{folder}"), variables).success();
        run(&format!("backup restore {url}/{folder} -b {}", new.kafka()), variables).success();
        assert_has(&new, "cold", 0..10);
    }
}

/// Hands out the token `lent` to a request that has one of these proofs.
fn token_service(proofs: &'static [&str]) -> Mock {
    Mock::with_bodies(None, move |head, body| {
        let request = format!("{head}{}&", String::from_utf8_lossy(&body));
        if proofs.iter().any(|proof| request.contains(proof)) {
            response("200 OK", r#"{"access_token":"lent","expires_in":"3600"}"#).into()
        } else {
            response("400 Bad Request", r#"{"error":"invalid_grant"}"#).into()
        }
    })
}

#[test]
fn a_bucket_of_google_holds_slices_points_backups_and_exports() {
    let cloud = MockBucket::start();
    use_for_everything("gs://tests/plant", &[("STORAGE_EMULATOR_HOST", &cloud.mock.address.to_string())]);
}

#[test]
fn the_keys_for_google_come_from_a_file_or_on_request_from_the_machine() {
    let bucket = Mock::start(None, |_| refusal("403 Forbidden", "AccessDenied"));
    let service = token_service(&["refresh_token=right&", "metadata-flavor: Google"]);
    let home = tempfile::tempdir().unwrap();
    let host = service.address.to_string();
    let variables =
        [("GCE_METADATA_HOST", &*host), ("GCE_METADATA_IP", &host), ("CLOUDSDK_CONFIG", home.path().to_str().unwrap())];
    let check =
        |flags: &str| run(&format!("store check gs://lake --store-endpoint {} {flags}", bucket.url()), &variables);
    let assert_sends = |flags: &str, token: &str| {
        check(flags).fails_with("needs the permission storage.objects.create");
        assert!(bucket.heads().pop().unwrap().contains(&format!("authorization: Bearer {token}")));
    };
    check("").fails_with("there are no keys");
    check("--s3-sse AES256").fails_with("does not apply to gs://");
    assert!(service.heads().is_empty() && bucket.heads().is_empty());
    assert_sends("--store-credentials instance", "lent");
    let path = home.path().join("application_default_credentials.json");
    let write = |file: serde_json::Value| fs::write(&path, format!("\u{feff}{file}\r\n")).unwrap();
    let user = |token| json!({"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": token, "token_uri": service.url()});
    write(user("right"));
    assert_sends("", "lent");
    write(user("wrong"));
    check("").fails_with("400 invalid_grant");
    let key = include_str!("../security/stores/files/leaf.key");
    write(json!({"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "a@b.example"}));
    assert_sends(&format!("--gs-key-file {}", path.display()), "eyJ");
    write(json!({"type": "service_account", "private_key": "cut off"}));
    check("").fails_with("download it again");
}

#[test]
fn the_keys_for_azure_come_from_an_identity_or_on_request_from_the_machine() {
    let bucket = Mock::start(None, |_| refusal("403 Forbidden", "AuthorizationPermissionMismatch"));
    let service = token_service(&["client_secret=right&", "client_assertion=proof&", "metadata: true"]);
    let home = tempfile::tempdir().unwrap();
    let token = home.path().join("token");
    fs::write(&token, "\u{feff}proof\r\n").unwrap();
    let login = json!({"accessToken": "lent", "expiresOn": "2099-01-01 00:00:00.000000", "tokenType": "Bearer"});
    fs::write(home.path().join("az"), format!("#!/bin/sh\necho '{login}'")).unwrap();
    fs::set_permissions(home.path().join("az"), fs::Permissions::from_mode(0o700)).unwrap();
    let url = service.url();
    let check = |flags: &str, variable: (&str, &str)| {
        let variables = [
            ("IDENTITY_ENDPOINT", &*url),
            ("AZURE_AUTHORITY_HOST", &url),
            ("AZURE_TENANT_ID", "t"),
            ("AZURE_CLIENT_ID", "c"),
            variable,
        ];
        run(&format!("store check az://lake --az-account plant --store-endpoint {} {flags}", bucket.url()), &variables)
    };
    check("", ("AZURE_STORAGE_KEY", "")).fails_with("there are no keys");
    check("", ("AZURE_STORAGE_KEY", "?")).fails_with("copy it again");
    assert!(service.heads().is_empty() && bucket.heads().is_empty());
    for (flags, variable) in [
        ("", ("AZURE_CLIENT_SECRET", "right")),
        ("", ("AZURE_FEDERATED_TOKEN_FILE", token.to_str().unwrap())),
        ("--store-credentials instance", ("IDENTITY_HEADER", "h")),
        ("--store-credentials cli", ("PATH", home.path().to_str().unwrap())),
    ] {
        check(flags, variable).fails_with("needs the permission to write blobs");
        assert!(bucket.heads().pop().unwrap().contains("authorization: Bearer lent"));
    }
    assert!(!run("store check az://lake?sv=1&sig=hush", &[]).error().contains("hush"));
}

/// Returns a SAS token for the account `plant`.
fn sas(permissions: &str) -> String {
    let signed = format!("plant\n{permissions}\nb\nsco\n\n2999-01-01T00:00:00Z\n\n\n2019-12-12\n");
    let signature =
        BASE64_STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, ACCOUNT_KEY), signed.as_bytes()));
    let signature = utf8_percent_encode(&signature, NON_ALPHANUMERIC);
    format!("sv=2019-12-12&ss=b&srt=sco&sp={permissions}&se=2999-01-01T00:00:00Z&sig={signature}")
}

/// Sends a PUT that the program never sends. The target has a query, and each header ends its line.
fn administer(server: SocketAddr, target: &str, headers: &str) {
    let mut socket = TcpStream::connect(server).unwrap();
    let headers = format!("Host: {server}\r\nConnection: close\r\nContent-Length: 0\r\n{headers}");
    write!(socket, "PUT /plant/{target}&{} HTTP/1.1\r\n{headers}\r\n", sas("rwdlc")).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 20"), "{answer}");
}

#[test]
#[ignore = "needs Azurite, whose program azurite-blob TIDEMARK_TEST_AZURITE names"]
fn a_container_of_azure_holds_slices_points_backups_and_exports() {
    let home = tempfile::tempdir().unwrap();
    let address = free_address();
    let key = BASE64_STANDARD.encode(ACCOUNT_KEY);
    let mut command = Command::new(std::env::var_os("TIDEMARK_TEST_AZURITE").expect("TIDEMARK_TEST_AZURITE"));
    command.args(["--blobHost", "127.0.0.1", "--blobPort", &address.port().to_string()]);
    command.args(["--inMemoryPersistence", "--disableTelemetry", "--silent"]);
    command.current_dir(&home).env("AZURITE_ACCOUNTS", format!("plant:{key}"));
    let server = Process::start(command);
    server.await_text("successfully listens");
    administer(address, "tests?restype=container", "");
    let endpoint = format!("http://{address}/plant");
    let connection =
        format!("DefaultEndpointsProtocol=http;AccountName=plant;AccountKey={key};BlobEndpoint={endpoint};");
    use_for_everything("az://tests/all", &[("AZURE_STORAGE_CONNECTION_STRING", &connection)]);

    let check = |url: &str, variable: (&str, &str)| {
        run(&format!("store check {url} --store-endpoint {endpoint}"), &[("AZURE_STORAGE_ACCOUNT", "plant"), variable])
    };
    check("az://tests", ("AZURE_STORAGE_SAS_TOKEN", &format!("?{}", sas("rwdlc")))).success();
    check("az://tests", ("AZURE_STORAGE_SAS_TOKEN", &sas("rwlc"))).fails_with("the permission to delete blobs");
    check("az://tests", ("AZURE_STORAGE_KEY", "d3Jvbmc=")).fails_with("does not accept the key");
    check("az://other", ("AZURE_STORAGE_KEY", &key)).fails_with("has no container `other`");

    let config = StoreConfig {
        url: "az://tests/requests".into(),
        endpoint: Some(endpoint),
        account: Some("plant".into()),
        secret_access_key: Some(key),
        ..StoreConfig::default()
    };
    let store = tidemark_store::open(&config).unwrap();
    block_on(super::requests::assert_usual_answers(&*store));
    administer(address, "tests/requests/ab?comp=tier", "x-ms-access-tier: Archive\r\n");
    assert!(block_on(store.get("ab", None)).unwrap_err().is_archived());
}
