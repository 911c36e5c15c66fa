//! Which certificates of servers and clients are accepted, and what both sides say about the others.

use std::sync::Arc;

use rcgen::{CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};

use super::setup::{SSL, connect, directory, listeners, read};
use crate::security::listeners::{
    authority::{Authority, self_signed, self_signed_with, split},
    client::{Client, crypto, parse_keystore},
    server::Directory,
};

/// Certificates that only work if the truststore holds them.
const TRUSTED: [&str; 6] = ["self-version1", "self-ca", "self-no-ca", "version1", "sha1", "no-hosts"];

/// A keystore, and a part of the error on the side that verifies it.
const REFUSED: &[(&str, &str)] = &[
    ("version1", "X.509 version 1"),
    ("sha1", "SHA-1"),
    ("self-ca", "it is self-signed"),
    ("self-version1", "it is self-signed"),
    ("expired", "valid until 2001-01-01"),
    ("early", "begins at 3001-01-01"),
    ("code-signing", "extended key usage of the certificate 'CN=localhost' lacks"),
    ("no-intermediate", "its issuer 'CN=middle' is unknown"),
    ("expired-intermediate", "'CN=old' has expired"),
    ("signed-by-leaf", "'CN=leaf' has signed another one, but lacks CA:TRUE"),
    ("namesake", "has the name 'CN=clients', but another key"),
    ("is-ca", "is that of a CA"),
    ("trusted-expired", "has expired"),
    ("trusted-code-signing", "extended key usage"),
    ("trusted-critical", "critical extension"),
    ("signed-by-trusted", "is in ssl.truststore.location, but lacks CA:TRUE"),
];

/// Adds the keystores of `REFUSED` and `TRUSTED`. `some.pem` trusts none of the latter, and `exact.pem` nothing else.
fn keystores() -> Directory {
    let dir = directory();
    let authority = &dir.authority;
    let write = |name: &str, keystore: String| dir.write(&format!("{name}.pem"), keystore);
    let expire = |params: &mut CertificateParams| params.not_after = date_time_ymd(2001, 1, 1);
    let sign_code =
        |params: &mut CertificateParams| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    write("expired", authority.issue_with("localhost", expire));
    write("early", authority.issue_with("localhost", |params| params.not_before = date_time_ymd(3001, 1, 1)));
    write("code-signing", authority.issue_with("localhost", sign_code));
    write("no-hosts", authority.issue_with("localhost", |params| params.subject_alt_names.clear()));
    write("no-intermediate", read(&dir, "leaf.key") + &read(&dir, "leaf.crt"));
    let old = authority.intermediate("old", expire);
    write("expired-intermediate", old.issue("localhost") + &old.pem);
    let leaf = authority.intermediate("leaf", |params| params.is_ca = IsCa::NoCa);
    write("signed-by-leaf", leaf.issue("localhost") + &leaf.pem);
    write("namesake", Authority::new("clients").issue("localhost"));
    let is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    write("is-ca", authority.issue_with("localhost", |params| params.is_ca = is_ca));
    write("trusted-expired", self_signed_with("localhost", expire));
    write("trusted-code-signing", self_signed_with("localhost", sign_code));
    let mut critical = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
    critical.set_criticality(true);
    write("trusted-critical", self_signed_with("localhost", |params| params.custom_extensions.push(critical)));
    let device = self_signed("device");
    let issuer = Issuer::from_ca_cert_pem(split(&device).1, KeyPair::from_pem(split(&device).0).unwrap()).unwrap();
    let (key, params) = (KeyPair::generate().unwrap(), CertificateParams::new(["localhost".to_owned()]).unwrap());
    write("signed-by-trusted", key.serialize_pem() + &params.signed_by(&key, &issuer).unwrap().pem());

    let certificates = |names: &[&str]| -> String {
        names.iter().map(|name| split(&read(&dir, &format!("{name}.pem"))).1.to_owned()).collect()
    };
    let unusable = certificates(&["ca", "trusted-expired", "trusted-code-signing", "trusted-critical"]);
    write("some", unusable + &read(&dir, "root.crt") + split(&device).1);
    write("exact", certificates(&TRUSTED));
    dir
}

#[tokio::test]
async fn a_certificate_in_the_truststore_works_on_both_sides_with_both_versions_of_tls() {
    let dir = keystores();
    let cases = TRUSTED.map(|name| format!("ssl.keystore.location={name}.pem ssl.truststore.location=exact.pem"));
    let server = dir.start(&[&listeners(&cases), "ssl.client.auth=required"]);
    for (index, settings) in cases.iter().enumerate() {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let settings = format!("{settings} ssl.enabled.protocols={version}");
            assert_eq!(connect(&dir, server.address(&format!("L{index}")), &settings).await, Ok(()), "{settings}");
        }
    }
    let config = super::setup::client_config(&dir, &cases[0]).unwrap();
    let by_address = tidemark_client::ClientConfig { bootstrap: vec![server.address("L0").to_string()], ..config };
    let error = tidemark_client::Client::connect(by_address).await.unwrap_err().to_string();
    assert!(error.contains("not valid for 127.0.0.1") && error.contains("subjectAltName=IP:127.0.0.1"), "{error}");
}

#[test]
fn a_trusted_certificate_is_useless_without_its_key() {
    let dir = keystores();
    let server = dir.start(&[SSL, "ssl.client.auth=required", "ssl.truststore.location=exact.pem"]);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(dir.authority.pem.as_bytes()).unwrap()).unwrap();
    for (name, version) in ["self-version1", "self-ca"].into_iter().flat_map(|name| [(name, &TLS12), (name, &TLS13)]) {
        let own = read(&dir, &format!("{name}.pem"));
        for (key, is_served) in [(own.clone(), true), (self_signed("other"), false)] {
            let key = crypto().key_provider.load_private_key(parse_keystore(&key).1).unwrap();
            let identity = SingleCertAndKey::from(CertifiedKey::new(parse_keystore(&own).0, key));
            let builder = ClientConfig::builder_with_provider(crypto()).with_protocol_versions(&[version]).unwrap();
            let config = builder.with_root_certificates(roots.clone()).with_client_cert_resolver(Arc::new(identity));
            let mut client = Client::with_config(server.address("SSL"), "localhost", config);
            assert_eq!(client.metadata().is_some(), is_served, "{name} {version:?}");
        }
    }
    server.await_log(&["login failed", "has not signed with the key"]);
}

#[tokio::test]
async fn the_client_names_the_defect_of_a_servers_certificate() {
    let dir = keystores();
    let refused = [REFUSED, &[("no-hosts", "subjectAltName=DNS:localhost")]].concat();
    let server = dir.start(&[&listeners(refused.iter().map(|(name, _)| format!("ssl.keystore.location={name}.pem")))]);
    for (index, (name, cause)) in refused.iter().enumerate() {
        let address = server.address(&format!("L{index}"));
        let error = connect(&dir, address, "ssl.truststore.location=some.pem").await.expect_err(name);
        assert!(error.contains(cause), "{name}: {error}");
        assert_eq!(error.contains("clock"), name.contains("expired") || *name == "early", "{name}: {error}");
    }
    for defect in ["version 1", "SHA-1", "not valid yet", "lacks serverAuth", "'CN=old' has expired", "alternative"] {
        server.await_log(&["check the keystore", defect]);
    }
    server.await_log(&["login failed", "does not trust the certificate of this port"]);
}

#[tokio::test]
async fn the_broker_names_the_defect_of_a_client_certificate_and_so_does_the_client() {
    let dir = keystores();
    // The audit log has a limit for each address.
    for cases in REFUSED.chunks(4) {
        let server = dir.start(&[SSL, "ssl.client.auth=required", "ssl.truststore.location=some.pem"]);
        for (name, cause) in cases {
            let settings = format!("ssl.truststore.location=ca.pem ssl.keystore.location={name}.pem");
            let error = connect(&dir, server.address("SSL"), &settings).await.expect_err(name);
            server.await_log(&["login failed", cause]);
            let is_known = !["issuer", "self-signed", "another key", "critical", "truststore"]
                .iter()
                .any(|part| cause.contains(part));
            assert!(
                error.contains(if is_known { cause } else { "rejected the client certificate" }),
                "{name}: {error}"
            );
            assert_eq!(error.contains("clock"), name.contains("expired") || *name == "early", "{name}: {error}");
        }
    }
}

#[tokio::test]
async fn the_chain_of_a_key_in_a_pkcs12_file_is_not_trusted() {
    let dir = directory();
    let server =
        dir.start(&[&listeners(["ssl.keystore.location=no-password.p12", "ssl.keystore.location=sibling.pem"])]);
    assert_eq!(connect(&dir, server.address("L0"), "ssl.truststore.location=no-password.p12").await, Ok(()));
    let error = connect(&dir, server.address("L1"), "ssl.truststore.location=no-password.p12").await.unwrap_err();
    assert!(error.contains("only in the chain of a key"), "{error}");
}
