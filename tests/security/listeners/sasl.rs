//! The order of requests in a SASL exchange, the password mechanisms, and re-authentication.

use std::time::{Duration, Instant};

use harness::{encode_request, frame, until};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, alter_user_scram_credentials_request::ScramCredentialUpsertion,
};
use tidemark_client::wire::scram::{ClientExchange, Mechanism};

use super::{
    client::{Client, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED, UNSUPPORTED_SASL_MECHANISM, handshake_request},
    server::{AUTHORIZER, Directory, Server},
};

const BOB: &str = "\0bob\0secret-of-bob";

/// Starts a broker on which alice has SCRAM credentials and is a super user, and bob has an account in the settings.
fn start(dir: &Directory, more: &[&str]) -> Server {
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
        "listener.security.protocol.map=SASL:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN",
        r"listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \",
        r#"  username="broker" password="secret-of-broker" user_bob="secret-of-bob";"#,
        AUTHORIZER,
        "super.users=User:ANONYMOUS;User:alice",
    ];
    let server = dir.start(&[&settings, more].concat());
    set_password(&server, "secret-of-alice");
    server
}

fn set_password(server: &Server, password: &str) {
    for mechanism in Mechanism::ALL {
        let credential = ScramCredentialUpsertion::default()
            .with_name("alice".into())
            .with_mechanism(mechanism.code())
            .with_iterations(4096)
            .with_salt(vec![9; 32].into())
            .with_salted_password(mechanism.salted_password(password.as_bytes(), &[9; 32], 4096).into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
        assert_eq!(server.connect("PLAINTEXT").call(&request, 0).unwrap().results[0].error_code, 0);
    }
}

/// Runs SCRAM with alice's password and returns the last response. `edit` may change the client's two messages.
fn scram(
    client: &mut Client,
    mechanism: Mechanism,
    user: &str,
    mut edit: impl FnMut(usize, String) -> String,
) -> SaslAuthenticateResponse {
    let (exchange, first) = ClientExchange::start(mechanism, user, &[7; 16]);
    let challenge = client.login(mechanism.name(), edit(0, String::from_utf8(first).unwrap()));
    if challenge.error_code != 0 {
        return challenge;
    }
    let (signature, proof) = exchange.prove(b"secret-of-alice", &challenge.auth_bytes).unwrap();
    let last = client.authenticate(edit(1, String::from_utf8(proof).unwrap()));
    assert_eq!(signature.verify(&last.auth_bytes).is_ok(), last.error_code == 0);
    last
}

#[test]
fn requests_out_of_order_close_the_connection() {
    let dir = Directory::new();
    let server = start(&dir, &[]);
    let connect = || server.connect("SASL");
    assert!(connect().metadata().is_none());
    assert!(connect().call(&SaslAuthenticateRequest::default().with_auth_bytes(BOB.into()), 1).is_none());

    let mut client = connect();
    client.write(&frame(b"\0\x12\x7f\0\0\0\0\x07\0\0\0"));
    assert_eq!(client.receive::<ApiVersionsRequest>(0).unwrap().error_code, 35, "a version that is too new");
    assert_eq!(client.call(&ApiVersionsRequest::default(), 2).unwrap().error_code, 0);
    assert!(client.call(&ApiVersionsRequest::default(), 2).is_none());

    let mut client = connect();
    let response = client.call(&handshake_request("OAUTHBEARER"), 1).unwrap();
    assert_eq!((response.error_code, response.mechanisms.len()), (UNSUPPORTED_SASL_MECHANISM, 3));
    assert!(client.is_closed());

    let mut client = connect();
    assert_eq!([client.handshake("PLAIN"), client.handshake("PLAIN")], [0, ILLEGAL_SASL_STATE]);
    assert!(client.is_closed());

    let mut client = connect();
    assert_eq!(client.login("SCRAM-SHA-256", "n,,n=alice,r=abcdefgh").error_code, 0);
    assert!(client.metadata().is_none());

    connect().write(&65_537_u32.to_be_bytes());
    server.await_log(&["65537 bytes is too long"]);
}

#[test]
fn sasl_requests_outside_a_login_fail_and_leave_the_connection_open() {
    let dir = Directory::new();
    let server = start(&dir, &[]);
    let mut authenticated = server.connect("SASL");
    assert_eq!(authenticated.login("PLAIN", BOB).session_lifetime_ms, 0);
    for mut client in [authenticated, server.connect("PLAINTEXT")] {
        assert_eq!([client.handshake("PLAIN"), client.authenticate(BOB).error_code], [ILLEGAL_SASL_STATE; 2]);
        assert!(client.metadata().is_some());
    }
}

#[test]
fn version_0_of_the_handshake_is_followed_by_bare_tokens() {
    let dir = Directory::new();
    let server = start(&dir, &[]);
    for (token, is_valid) in [(BOB, true), ("\0bob\0x", false)] {
        let mut client = server.connect("SASL");
        assert_eq!(client.call(&handshake_request("PLAIN"), 0).unwrap().error_code, 0);
        client.write(&[frame(token.as_bytes()), frame(&encode_request(&MetadataRequest::default(), 12, 7))].concat());
        assert_eq!(client.read_frame().map(|token| token.len()), is_valid.then_some(0));
        assert_eq!(client.receive::<MetadataRequest>(12).is_some(), is_valid);
    }
}

#[test]
fn plain_checks_both_kinds_of_users_and_forgets_a_changed_password() {
    let dir = Directory::new();
    let server = start(&dir, &[]);
    let is_super_user = |message: &str| {
        let mut client = server.connect("SASL");
        let code = client.login("PLAIN", message).error_code;
        assert!(code == 0 || (code == SASL_AUTHENTICATION_FAILED && client.is_closed()));
        (code == 0).then(|| client.is_super_user())
    };
    assert_eq!(is_super_user(BOB), Some(false));
    assert_eq!(is_super_user("alice\0alice\0secret-of-alice"), Some(true));
    for wrong in [
        "alice\0bob\0secret-of-bob",
        "\0alice\0secret-of-bob",
        "\0bob\0secret-of-alice",
        "\0broker\0secret-of-broker",
        "\0bob\0secret-of-bob\0",
        "bob\0secret-of-bob",
        "\0bob\0",
        "\0\0",
        "",
    ] {
        assert_eq!(is_super_user(wrong), None, "{wrong:?}");
    }
    set_password(&server, "secret-of-today");
    assert_eq!(is_super_user("\0alice\0secret-of-alice"), None);
    assert_eq!(is_super_user("\0alice\0secret-of-today"), Some(true));
    server.await_log(&["login failed", "User:broker", "127.0.0.1"]);
    assert!(!server.process.printed().contains("secret-of"));
}

#[test]
fn a_login_takes_precedence_over_the_certificate() {
    let dir = Directory::new();
    let server = start(&dir, &["listener.name.sasl_ssl.ssl.client.auth=required"]);
    let connect = |keystore: Option<&str>| Client::tls(server.address("SASL_SSL"), &dir.authority, keystore);
    let keystore = dir.authority.issue("carol");
    assert!(connect(None).call(&handshake_request("PLAIN"), 1).is_none());
    assert!(connect(Some(&keystore)).metadata().is_none());
    for mechanism in Mechanism::ALL {
        let mut client = connect(Some(&keystore));
        assert_eq!(scram(&mut client, mechanism, "alice", |_, message| message).error_code, 0);
        assert!(client.is_super_user());
    }
}

#[test]
fn scram_fails_if_any_field_is_wrong_missing_repeated_or_replayed() {
    let dir = Directory::new();
    let server = start(&dir, &[]);
    let rejects = |step: usize, edit: &dyn Fn(String) -> String| {
        let mut client = server.connect("SASL");
        let last = scram(
            &mut client,
            Mechanism::Sha256,
            "alice",
            |at, message| if at == step { edit(message) } else { message },
        );
        last.error_code == SASL_AUTHENTICATION_FAILED && client.is_closed()
    };
    for (step, field) in [(0, 0), (0, 1), (0, 2), (0, 3), (1, 0), (1, 1), (1, 2)] {
        for (copies, suffix) in [(0, ""), (2, ""), (1, "x")] {
            let edit = |message: String| {
                let mut fields: Vec<String> = message.split(',').map(str::to_owned).collect();
                let replacement = vec![fields[field].clone() + suffix; copies];
                fields.splice(field..=field, replacement);
                fields.join(",")
            };
            assert!(rejects(step, &edit), "message {step}, field {field}, {copies} copies");
        }
    }
    for (from, to) in
        [("n,,", "y,,"), ("n,,", "p=tls-unique,,"), ("n,,", "n,a=bob,"), ("n,,", "n,,m=x,"), ("alice", "")]
    {
        assert!(rejects(0, &|message| message.replacen(from, to, 1)), "{to}");
    }
    let mut recorded = String::new();
    let record = |_, message: String| {
        recorded.clone_from(&message);
        message
    };
    assert_eq!(scram(&mut server.connect("SASL"), Mechanism::Sha256, "alice", record).error_code, 0);
    assert!(rejects(1, &|_| recorded.clone()));
}

#[test]
fn an_unknown_user_looks_like_a_wrong_password() {
    let dir = Directory::new();
    let server = start(&dir, &["connection.failed.authentication.delay.ms=200"]);
    set_password(&server, "secret-of-today");
    let failure = |user| {
        let begun = Instant::now();
        let response = scram(&mut server.connect("SASL"), Mechanism::Sha512, user, |_, message| message);
        assert!(response.error_code == SASL_AUTHENTICATION_FAILED && begun.elapsed() >= Duration::from_millis(200));
        response
    };
    assert_eq!(failure("alice"), failure("nobody"));
    let salt = |server: &Server, user| {
        let challenge = server.connect("SASL").login("SCRAM-SHA-512", format!("n,,n={user},r=abcdefgh")).auth_bytes;
        String::from_utf8_lossy(&challenge).split_once(",s=").unwrap().1.to_owned()
    };
    let decoy = salt(&server, "nobody");
    assert_ne!(salt(&server, "somebody"), decoy);
    drop(server);
    assert_eq!(salt(&start(&dir, &[]), "nobody"), decoy, "the salt survives a restart, like that of a real user");
}

#[test]
fn re_authentication_waits_for_earlier_responses_and_keeps_the_identity() {
    let dir = Directory::new();
    let server = start(&dir, &["connections.max.reauth.ms=600000"]);
    let alice = || {
        let mut client = server.connect("SASL");
        assert_eq!(client.login("PLAIN", "\0alice\0secret-of-alice").session_lifetime_ms, 600_000);
        client
    };
    let mut client = alice();
    client.send(&MetadataRequest::default(), 12);
    client.send(&handshake_request("PLAIN"), 1);
    assert_eq!(client.receive::<MetadataRequest>(12).unwrap().brokers.len(), 1);
    assert_eq!(client.receive::<SaslHandshakeRequest>(1).unwrap().error_code, 0);
    assert_eq!(client.authenticate("\0alice\0secret-of-alice").session_lifetime_ms, 600_000);
    assert!(client.is_super_user());
    for other in [BOB, "\0alice\0wrong"] {
        let mut client = alice();
        assert!(client.login("PLAIN", other).error_code == SASL_AUTHENTICATION_FAILED && client.is_closed());
    }
    assert_eq!(
        scram(&mut alice(), Mechanism::Sha256, "alice", |_, message| message).error_code,
        SASL_AUTHENTICATION_FAILED
    );
}

#[test]
fn an_expired_session_accepts_only_a_new_handshake() {
    let dir = Directory::new();
    let server = start(&dir, &["listener.name.sasl.plain.connections.max.reauth.ms=3000"]);
    let (mut idle, mut busy) = (server.connect("SASL"), server.connect("SASL"));
    assert_eq!([&mut idle, &mut busy].map(|client| client.login("PLAIN", BOB).session_lifetime_ms), [3000; 2]);
    until("the session expires", || busy.metadata().is_none());
    assert_eq!(idle.login("PLAIN", BOB).error_code, 0);
    assert!(idle.metadata().is_some());
}
