//! Revocation lists, in the broker and in the client.

use harness::until;

use super::setup::{SSL, connect, directory};
use crate::security::listeners::client::Client;

fn serial(number: u64) -> impl FnOnce(&mut rcgen::CertificateParams) {
    move |params| params.serial_number = Some(number.into())
}

#[test]
fn a_revoked_certificate_loses_its_connections_and_others_keep_theirs() {
    let dir = directory();
    let (root, middle) = (&dir.authority, dir.authority.intermediate("middle", serial(3)));
    dir.write("ca.pem", root.pem.clone() + &middle.pem);
    dir.write("crl", root.revoke(&[]).pem().unwrap());
    let server = dir.start(&[SSL, "ssl.client.auth=required", "ssl.crl.location=crl"]);
    let keystores = [
        root.issue_with("honest", serial(1)),
        root.issue_with("stolen", serial(2)),
        middle.issue_with("below", serial(1)),
    ];
    let open = || keystores.each_ref().map(|own| Client::tls(server.address("SSL"), root, Some(own)));
    let served = |clients: &mut [Client; 3]| clients.each_mut().map(|client| client.metadata().is_some());
    let mut established = open();
    assert_eq!(served(&mut established), [true; 3]);
    dir.write("crl", root.revoke(&[2, 3]).der());
    server.await_log(&["certificates reloaded"]);
    assert_eq!(served(&mut open()), [true, false, false]);
    assert_eq!(served(&mut established), [true, false, false]);
    // The audit log has only the first of the two refusals.
    server.await_log(&["login failed", "CN=", "revoked in ssl.crl.location"]);
    dir.write("crl", "half a list");
    server.await_log(&["cannot reload", "revocation list"]);
    assert_eq!(served(&mut open()), [true, false, false]);
    dir.write("ca.pem", &middle.pem);
    until("an unusable list does not hold up the stores", || served(&mut open())[..2] == [false; 2]);
    assert!(served(&mut established)[0]);
    dir.write("server.pem", "half a keystore");
    dir.write("crl", root.revoke(&[1, 2, 3]).der());
    until("an unusable keystore does not hold up the list", || served(&mut established) == [false; 3]);
}

#[tokio::test]
async fn a_client_refuses_a_revoked_broker() {
    let dir = directory();
    dir.write("server.pem", dir.authority.issue_with("localhost", serial(7)));
    let server = dir.start(&[SSL]);
    for (revoked, is_refused) in [(6, false), (7, true)] {
        dir.write("crl", dir.authority.revoke(&[revoked]).pem().unwrap());
        let error = connect(&dir, server.address("SSL"), "ssl.ca.location=ca.pem ssl.crl.location=crl").await.err();
        assert_eq!(error.map(|error| error.contains("revoked")), is_refused.then_some(true));
    }
}
