//! The formats of keystores and truststores, in the broker and in the client.

use std::{fs, os::unix::fs::PermissionsExt};

use harness::{eventually, wait::TIMEOUT};
use rcgen::date_time_ymd;

use super::setup::{SSL, client_config, connect, directory, listeners, read};
use crate::security::listeners::authority::split;

const SEPARATE: &str = "ssl.certificate.location=reversed.crt ssl.key.password=key-secret ssl.key.location";

const TRUSTSTORES: [&str; 9] = [
    "ssl.truststore.location=real.jks",
    "ssl.truststore.location=real.jks ssl.truststore.password=store-secret",
    "ssl.truststore.location=root.crt",
    "ssl.truststore.location=root.der",
    "ssl.truststore.location=keytool-trust.jks ssl.truststore.password=store-secret ssl.truststore.type=JKS",
    "ssl.truststore.location=openssl-trust.p12 ssl.truststore.password=store-secret ssl.truststore.type=pkcs12",
    "ssl.truststore.location=keytool.jks ssl.truststore.password=store-secret",
    "ssl.ca.location=utf16.crt",
    "ssl.ca.location=hashed",
];

#[tokio::test]
async fn brokers_and_clients_read_every_usual_format() {
    let dir = directory();
    let [root, chain, key] = ["root.crt", "reversed.crt", "leaf.key"].map(|name| read(&dir, name));
    let utf16 = "\u{feff}".encode_utf16().chain(root.encode_utf16()).flat_map(u16::to_le_bytes);
    dir.write("utf16.crt", utf16.collect::<Vec<_>>());
    fs::create_dir(dir.path().join("hashed")).unwrap();
    dir.write("hashed/5ed36f99.0", &root);
    dir.write("windows.pem", format!("\u{feff}Bag Attributes\n{chain}{key}").replace('\n', "\r\n"));
    dir.write("one-line.pem", (key.clone() + &chain).replace('\n', "\\n"));
    dir.write("mixed.pem", [split(&read(&dir, "server.pem")).0, &dir.authority.pem, &chain, &key].concat());
    let whole = [
        "windows.pem",
        "one-line.pem ssl.key.location=absent.key",
        "mixed.pem",
        "no-password.p12",
        "openssl1.p12 ssl.keystore.password=store-secret",
        "openssl3.p12 ssl.keystore.password=store-secret ssl.keystore.type=PKCS12",
        "keytool.jks ssl.keystore.password=store-secret ssl.key.password=store-secret ssl.keystore.type=JKS",
        "reversed.crt ssl.key.location=aes.key ssl.keystore.password=key-secret",
        "real-key.jks ssl.keystore.password=store-secret ssl.key.password=key-secret",
        "real-key.jceks ssl.key.password=key-secret",
    ];
    let keys = "leaf.key key.der aes.key encrypted.der scrypt.key sha1-3des.key legacy-aes.key legacy-3des.key";
    let keystores = whole.iter().map(|store| format!("ssl.keystore.location={store}"));
    let keystores = keystores.chain(keys.split(' ').map(|key| format!("{SEPARATE}={key}")));
    let cases: Vec<_> =
        keystores.zip(TRUSTSTORES.iter().cycle()).map(|(own, trust)| format!("{own} {trust}")).collect();
    // Only a key without a password must be private.
    fs::set_permissions(dir.path().join("keytool.jks"), fs::Permissions::from_mode(0o644)).unwrap();
    let server = dir.start(&[&listeners(&cases), "ssl.client.auth=required"]);
    for (index, settings) in cases.iter().enumerate() {
        assert_eq!(connect(&dir, server.address(&format!("L{index}")), settings).await, Ok(()), "{settings}");
    }
    server.await_log(&["L10", "ssl.key.password is set, but the private key is not encrypted"]);
    server.await_log(&["L1", "the separate one is not used"]);
    server.await_log(&["L2", "has 2 keys"]);
}

/// The settings, and a part of the error.
const REFUSED: &[(&str, &str)] = &[
    ("ssl.keystore.location=real.jks", "no complete private key"),
    ("ssl.keystore.location=real-key.jks ssl.keystore.password=store-secret", "check ssl.key.password"),
    ("ssl.truststore.location=real.jks ssl.truststore.password=hunter2", "check ssl.truststore.password"),
    ("ssl.crl.location=root.crt", "openssl ca -gencrl"),
    ("ssl.keystore.location=openssl3.p12", "protected by a password; set ssl.keystore.password"),
    ("ssl.keystore.location=openssl1.p12 ssl.keystore.password=hunter2", "check ssl.keystore.password"),
    ("ssl.truststore.location=openssl-trust.p12", "set ssl.truststore.password"),
    ("ssl.keystore.location=openssl-trust.p12 ssl.keystore.password=store-secret", "no complete private key"),
    ("ssl.keystore.location=costly.p12 ssl.keystore.password=store-secret", "3,000,000 iterations"),
    ("ssl.keystore.location=half.p12", "incomplete"),
    ("ssl.keystore.location=leaf.crt ssl.key.location=aes.key", "set ssl.key.password"),
    ("ssl.keystore.location=leaf.crt ssl.key.location=aes.key ssl.key.password=hunter2", "check ssl.key.password"),
    ("ssl.keystore.location=leaf.crt ssl.key.location=legacy-aes.key ssl.key.password=hunter2", "does not open"),
    ("ssl.keystore.location=leaf.crt ssl.key.location=costly.key", "3,000,000 iterations"),
    ("ssl.keystore.location=leaf.crt ssl.key.location=camellia.key", "openssl pkcs8 -topk8"),
    ("ssl.keystore.location=leaf.crt", "set ssl.key.location"),
    ("ssl.keystore.location=leaf.key", "set ssl.certificate.location"),
    ("ssl.keystore.location=leaf.csr ssl.key.location=leaf.key", "certificate request"),
    ("ssl.keystore.location=root.crt ssl.key.location=leaf.key", "does not belong to the certificate 'CN=root'"),
    ("ssl.keystore.location=rsa1024.pem", "RSA key of 1024 bits"),
    ("ssl.keystore.location=p521.pem", "P-521"),
    ("ssl.truststore.location=root.p7b", "openssl pkcs7"),
    ("ssl.truststore.location=empty.pem", "empty"),
    ("ssl.truststore.location=.", "directory"),
];

#[test]
fn brokers_and_clients_name_the_cause_of_an_unusable_store() {
    let dir = directory();
    dir.write("half.p12", &fs::read(dir.path().join("openssl3.p12")).unwrap()[..1000]);
    dir.write("empty.pem", "");
    for (settings, cause) in REFUSED {
        let of_broker = dir.refusal(&[SSL, "ssl.client.auth=required", &settings.replace(' ', "\n")]);
        for error in [of_broker, client_config(&dir, settings).unwrap_err()] {
            assert!(error.contains(cause) && !error.contains("hunter2"), "{settings}: {error}");
        }
    }
    for (name, settings) in [
        ("no-password.p12", "ssl.keystore.location=no-password.p12"),
        ("leaf.key", "ssl.keystore.location=leaf.crt\nssl.key.location=leaf.key"),
    ] {
        fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(dir.refusal(&[SSL, settings]).contains(&format!("chmod 600 {name}")));
    }
}

#[test]
fn a_separate_key_and_a_store_of_another_format_are_reloaded() {
    let (dir, runtime) = (directory(), tokio::runtime::Runtime::new().unwrap());
    let install = |from: &str, to: &str| dir.write(to, fs::read(dir.path().join(from)).unwrap());
    let first = read(&dir, "server.pem");
    dir.write("own.key", split(&first).0);
    dir.write("own.crt", split(&first).1);
    let server = dir.start(&[
        SSL,
        "ssl.keystore.location=own.crt\nssl.key.location=own.key",
        "ssl.key.password=key-secret\nssl.keystore.password=store-secret",
    ]);
    let works = |trust: &str| {
        runtime.block_on(connect(&dir, server.address("SSL"), &format!("ssl.truststore.location={trust}"))).ok()
    };
    assert!(works("ca.pem").is_some());
    install("reversed.crt", "own.crt");
    server.await_log(&["cannot reload", "does not belong"]);
    assert!(works("ca.pem").is_some());
    install("aes.key", "own.key");
    eventually("the new pair is in use", TIMEOUT, || works("root.crt"));

    dir.write("own.crt", dir.authority.issue_with("localhost", |params| params.not_before = date_time_ymd(3001, 1, 1)));
    server.await_log(&["cannot reload", "is not valid yet", "3001-01-01"]);
    dir.write("own.crt", &first);
    eventually("the first pair is in use", TIMEOUT, || works("ca.pem"));
    install("openssl3.p12", "own.crt");
    eventually("the PKCS12 file is in use", TIMEOUT, || works("root.crt"));
}
