//! Known exchanges, and each attribute of each message wrong, missing and repeated.

use base64::{Engine, prelude::BASE64_STANDARD};

use super::*;

/// Runs the example of RFC 7677 and returns its four messages. `edit` may change each message on its way.
fn exchange(mechanism: Mechanism, edit: impl Fn(usize, String) -> String) -> Result<Vec<String>, ScramError> {
    let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let credential = Credential::from_password(mechanism, b"pencil", &salt, 4096);
    let mut messages = Vec::new();
    let mut send = |message: Vec<u8>| {
        let message = edit(messages.len(), String::from_utf8(message).unwrap());
        messages.push(message.clone());
        message.into_bytes()
    };
    let (client, first) = ClientExchange::start_with_nonce(mechanism, "user", "rOprNGfwEbeRWgbNEkqO".into());
    let first = ClientFirst::parse(&send(first))?;
    let (server, challenge) = first.challenge_with_nonce(mechanism, credential, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let (signature, proof) = client.prove(b"pencil", &send(challenge))?;
    let last = server.finish(&send(proof))?;
    signature.verify(&send(last))?;
    Ok(messages)
}

fn failure(step: usize, from: &str, to: &str) -> ScramError {
    let edit = |at, message: String| if at == step { message.replacen(from, to, 1) } else { message };
    exchange(Mechanism::Sha256, edit).expect_err(to)
}

#[test]
fn both_sides_produce_the_known_proofs_and_signatures() {
    let messages = exchange(Mechanism::Sha256, |_, message| message).unwrap();
    assert!(messages[2].ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
    assert_eq!(messages[3], "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    let messages = exchange(Mechanism::Sha512, |_, message| message).unwrap();
    let proof = ",p=gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==";
    assert!(messages[2].ends_with(proof));
    let signature = "v=ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==";
    assert_eq!(messages[3], signature);
}

#[test]
fn a_missing_or_repeated_attribute_is_rejected_by_the_parser() {
    for (step, message) in exchange(Mechanism::Sha256, |_, message| message).unwrap().iter().enumerate() {
        let attributes: Vec<&str> = message.split(',').collect();
        for index in 0..attributes.len() {
            let (mut missing, mut repeated) = (attributes.clone(), attributes.clone());
            repeated.insert(index, missing.remove(index));
            for changed in [missing.join(","), repeated.join(",")] {
                let error = failure(step, message, &changed);
                assert!(matches!(error, ScramError::Attribute(_) | ScramError::Malformed), "{changed}: {error}");
            }
        }
    }
}

#[test]
fn a_wrong_attribute_is_rejected_with_its_reason() {
    let cases = [
        (0, "n,,", "y,,", ScramError::Unsupported("channel binding")),
        (0, "n,,", "p=tls-unique,,", ScramError::Unsupported("channel binding")),
        (0, "n,,", "n,a=admin,", ScramError::AuthorizationId),
        (0, "n,,", "n,a=user,", ScramError::Attribute('c')),
        (0, "n=user", "m=x,n=user", ScramError::Attribute('n')),
        (0, "n=user", "n=us=er", ScramError::Attribute('n')),
        (0, "n=user", "n=other", ScramError::Proof),
        (0, "EkqO", "EkqO,tokenauth=true", ScramError::Unsupported("delegation tokens")),
        (1, "r=r", "r=x", ScramError::Nonce),
        (1, "s=W", "s=X", ScramError::Proof),
        (1, "i=4096", "i=1", ScramError::Iterations(1)),
        (1, "i=4096", "i=4000000000", ScramError::Iterations(4_000_000_000)),
        (2, "c=biws", "c=eSws", ScramError::Attribute('c')),
        (2, "r=r", "r=xr", ScramError::Nonce),
        (2, "$k0", "", ScramError::Nonce),
        (2, "p=d", "p=e", ScramError::Proof),
        (2, "dVQ=", "dVQA", ScramError::Attribute('p')),
        (3, "v=6", "v=7", ScramError::Signature),
    ];
    for (step, from, to, expected) in cases {
        assert_eq!(failure(step, from, to), expected, "{from} replaced by {to}");
    }
}

#[test]
fn user_names_may_contain_the_separators() {
    for user in ["CN=alice,O=Acme", "=2C", "=3D2C", "Jürgen"] {
        let (_, first) = ClientExchange::start(Mechanism::Sha512, user, &[7; 16]);
        assert_eq!(ClientFirst::parse(&first).unwrap().user(), user);
    }
}

#[test]
fn a_credential_matches_only_its_password_and_hides_its_keys() {
    let credential = Credential::from_password(Mechanism::Sha512, b"pencil", b"salt", 4096);
    assert!(credential.matches_password(Mechanism::Sha512, b"pencil"));
    assert!(!credential.matches_password(Mechanism::Sha512, b"pencil "));
    assert_eq!(format!("{credential:?}"), "Credential { iterations: 4096, .. }");
}
