//! What becomes of single lines. `tests/compat/mqtt` compares whole files with Mosquitto.

use std::path::Path;

use super::{BridgeConfig, Class, MosquittoConfig, file};
use crate::{
    name,
    policy::{PasswordFile, Renaming},
};

fn read(text: &str) -> MosquittoConfig {
    MosquittoConfig::of(&file::parse(&"f", &text.replace('|', "\n")))
}

#[test]
fn each_line_is_applied_harmless_or_refused() {
    for (text, classes) in [
        ("persistence true|Listener\t1883 # all|allow_anonymous TRUE|max_qos 1|max_qos 0", "haaha"),
        ("listener 1883|plugin /lib/go-auth.so|auth_opt_backends files|psk_hint a|tls_keyform pem", "arhrh"),
        ("allow_anonymous=false|listener|listener 70000|max_keepalive x|topic #", "rrrrr"),
        ("per_listener_settings true|acl_file /dev/null|allow_anonymous true|listener 1", "arha"),
        ("listener 1|require_certificate true|listener 2|certfile a|listener 3|protocol http_api", "ararhh"),
        ("listener 1|acl_file /dev/null|listener 2|acl_file /dev/./null|password_file /missing", "aaarr"),
        (
            "plugin_load own /lib/mosquitto_acl_file.so|plugin_opt_acl_file /dev/null|listener 1|plugin_use own|plugin_use x",
            "aaaar",
        ),
        ("connection a|addresses h ::1:2|topic # both 1 a b|connection b|address mqtt://h|start_type lazy", "aarrrh"),
    ] {
        let letter = |class| match class {
            Class::Applied => 'a',
            Class::Harmless => 'h',
            Class::Refused => 'r',
        };
        assert_eq!(String::from_iter(read(text).findings.iter().map(|one| letter(one.class))), classes, "{text}");
    }
}

#[test]
fn listeners_get_the_addresses_and_the_logins_of_mosquitto() {
    for (text, expected) in [
        ("", "127.0.0.1:1883 open"),
        ("port 1|listener 2 ::1|listener 0 /run/mqtt", ":1 closed, ::1:2 closed, /run/mqtt:0 closed"),
        ("listener 1|allow_anonymous false|listener 2|allow_anonymous true", ":1 open, :2 open"),
        ("per_listener_settings true|listener 1|listener 2|allow_anonymous true", ":1 closed, :2 open"),
        ("allow_anonymous true|listener 1|socket_domain ipv4|listener_allow_anonymous false", "0.0.0.0:1 closed"),
    ] {
        let all = read(text).listeners.into_iter();
        let all = all.map(|one| {
            format!(
                "{}:{} {}",
                one.host,
                one.port.unwrap_or(0),
                if one.policy.allows_anonymous { "open" } else { "closed" }
            )
        });
        assert_eq!(Vec::from_iter(all).join(", "), expected);
    }
}

#[test]
fn a_bridge_renames_only_its_own_topics() {
    let block = "address h\ntopic # out 1 tele/ site/\ntopic \"\" in 0 here there\ntopic \"a b/+\" both\ntopic $share/g/jobs in";
    let renaming = Renaming::Bridge(BridgeConfig::parse("b", block).unwrap().topics);
    assert_eq!(
        ["tele/x", "here", "a b/c"].map(|name| renaming.outward(name).unwrap_or_default()),
        ["site/x", "", "a b/c"]
    );
    let inward = |mut name: String| if renaming.inward(&mut name) { name } else { String::new() };
    assert_eq!(["site/x", "there", "jobs"].map(String::from).map(inward), ["", "here", "jobs"]);
    assert!(BridgeConfig::parse("b", &format!("{block}\nlistener 1")).is_err());
}

/// Python's hashlib and the reference implementation of Argon2 have made these hashes.
#[test]
fn each_kind_of_hash_accepts_only_its_password() {
    let text = "sha512:$6$dHdlbHZlIGJ5dGVz$\
        oVMYq+bpyGSukllfY8G/BwgLqTIAw9BrXgAOPSc8vg1V/thNI/ExEbZhTQHqP/DIk0w9bWIDUve2ZYQQLGvYUw==\n\
        pbkdf2:$7$1000$dHdlbHZlIGJ5dGVz$\
        PP/lAg+XUF3u2l4znoAhfggzTrmKRR1+gs15Eg3iHgwptaJCJZLk6w5dPjp5IvslYnZlKIBtahGL2Ssv+x+/PA==\n\
        argon2:$argon2id$v=19$m=64,t=1,p=1$\
        c3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzc3Nzcw$\
        dAhl97o77xEe5Rdd3QRm06bHFHjnd4PCWnpLh9mwFqwq2hA99aT1rkSYUy4RKbXrWqCAy0Nnpkf922H5mL63mA\n\
        plain:secret\nempty:\n";
    let file = PasswordFile::parse(Path::new("f"), text).unwrap();
    assert!(file.0.keys().eq(["argon2", "pbkdf2", "sha512"]));
    for hash in file.0.values() {
        assert_eq!(
            ["Secret", "secret", "", "secret"].map(|given| hash.verify(given.as_bytes())),
            [false, true, false, true]
        );
    }
    let repeated = format!("a:{}\na:{}", file.0["sha512"].text, file.0["pbkdf2"].text);
    assert_eq!(PasswordFile::parse(Path::new("f"), &repeated).unwrap().0["a"].text, file.0["pbkdf2"].text);
    assert!(PasswordFile::parse(Path::new("f"), "plain:secret").is_err());
}

#[test]
fn covering_and_overlapping_agree_with_matching() {
    let all = |levels: &[&str], depth| {
        let first: Vec<_> = levels.iter().map(|level| level.to_string()).collect();
        let longer = |last: &Vec<String>| {
            Some(last.iter().flat_map(|start| levels.iter().map(move |level| format!("{start}/{level}"))).collect())
        };
        Vec::from_iter(
            std::iter::successors(Some(first), longer).take(depth).flatten().filter(|one| name::is_filter(one)),
        )
    };
    let (filters, names) = (all(&["a", "$b", "+", "#"], 3), all(&["a", "$b", "c"], 4));
    for (one, other) in filters.iter().flat_map(|one| filters.iter().map(move |other| (one, other))) {
        let both = || names.iter().filter(|name| name::matches(other, name)).map(|name| name::matches(one, name));
        assert_eq!(name::overlap(one, other), both().any(|matches| matches), "{one} {other}");
        assert!(
            name::covers(one, other) == both().all(|matches| matches) || (one == "+/#" && other == "#"),
            "{one} {other}"
        );
    }
}
