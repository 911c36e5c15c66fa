//! Tokens, revocation and clones, and the message that each of them gives.

use harness::{Broker, block_on, copy_dir, free_address, until};
use tidemark_link::{Token, Visitor};

use super::sites::*;
use crate::program::{cli, without_broker};

/// Checks that neither a log nor a stored row has a token.
fn assert_secret(token: &str, brokers: &[&Broker]) {
    for broker in brokers {
        let shown = ["consume __tidemark_edges", "consume __tidemark_link"].map(|line| cli(broker, line).out).concat();
        assert!(!(broker.printed() + &shown).contains(&token[48..68]));
    }
}

#[test]
fn an_edge_starts_without_its_core_and_later_starts_need_no_token() {
    let (home, mut core) = (tempfile::tempdir().unwrap(), core("--log trace").start());
    let token = invite(&core, "plant-7");
    assert_eq!(status(&core, "plant-7")["state"], "invited");
    core.kill();
    let mut first =
        site("--log trace").data(home.path()).environment("TIDEMARK_JOIN", format!("\u{feff}{token}\r\n")).start();
    produce(&first, "sensors", "1 2");
    await_output(&first, "edge status", "Connection refused");
    assert_secret(&token, &[&first]);
    first.kill();

    let core = core.restart();
    let edge = site("--mirror-topics sens.*").data(home.path()).http().start();
    produce(&edge, "private", "x");
    await_values(&core, "plant-7.sensors", "1 2");
    until("the health arrives", || status(&core, "plant-7")["health"]["topics_up"] == 1);
    assert!(!cli(&core, "topic list").success().contains("private") && edge.metrics().contains("tidemark_link_up 1"));
    assert!(cli(&core, "edge list").success().contains(env!("CARGO_PKG_VERSION")));
    assert_secret(&token, &[&core]);
    drop(edge);
    assert!(await_state(&core, "plant-7", "offline")["last_seen_ms"].is_i64());
}

#[test]
fn a_token_that_is_used_many_times_at_once_admits_one_edge() {
    let three = crate::brokers::ThreeBrokers::start_with(|_, options| {
        with(options, &format!("--edge-listen {}", free_address()))
    });
    (1..=3).for_each(|id| drop(cli(three.broker(id), "edge list").success()));
    until("all accept edges", || three.all_running().all(|broker| broker.printed().contains("accepts edges")));
    let text = invite(three.broker(1), "a");
    let token = Token::parse(&text).unwrap();
    assert_eq!(token.addresses.len(), 3);
    let visit = async |address| {
        Visitor::join(Box::new(tokio::net::TcpStream::connect(address).await.unwrap()), &token, 1).await
    };
    let outcomes = block_on(futures_util::future::join_all(token.addresses.iter().cycle().take(9).map(visit)));
    let errors: Vec<String> = outcomes.into_iter().filter_map(|outcome| Some(outcome.err()?.to_string())).collect();
    assert!(errors.len() == 8 && errors.iter().all(|error| error.contains("already used")), "{errors:?}");
    await_one_message(&site(&format!("--join {text}")).start(), "the token was already used");
}

#[test]
fn a_bad_token_gives_one_message_and_costs_no_record() {
    let (home, core) = (tempfile::tempdir().unwrap(), core("").start());
    let start = |token: &str| site(&format!("--join {token}")).data(home.path()).try_start();
    let (replaced, expired) = (invite(&core, "a"), invite(&core, "a --valid 1ms"));
    let refusal = start(&expired[..expired.len() - 1]).unwrap_err();
    assert!(refusal.contains("mistyped or incomplete") && !refusal.contains(&expired[10..30]), "{refusal}");
    assert!(!without_broker(&["server", &expired]).error().contains(&expired[10..30]));
    for (token, message) in [(&expired, "the token has expired"), (&replaced, "replaced by a newer one")] {
        let edge = start(token).unwrap();
        produce(&edge, "t", "x");
        await_one_message(&edge, message);
        await_output(&edge, "edge status", message);
    }
    assert_eq!(status(&core, "a")["state"], "expired");
    let edge = start(&invite(&core, "a")).unwrap();
    await_values(&core, "a.t", "x x");
    drop(edge);

    let edge = start(&expired).unwrap();
    produce(&edge, "t", "y");
    await_values(&core, "a.t", "x x y");
    await_one_message(&edge, "the new token is not accepted");
}

#[test]
fn a_revoked_edge_is_out_at_once_and_can_be_invited_again() {
    let (home, core) = (tempfile::tempdir().unwrap(), core("").start());
    let start = |token: String| site(&format!("--join {token}")).data(home.path()).start();
    let edge = start(invite(&core, "a"));
    produce(&edge, "t", "1");
    await_values(&core, "a.t", "1");
    cli(&core, "edge invite a").fails_with("--replace");
    cli(&core, "edge remove a").fails_with("revoke");
    cli(&core, "topic delete __tidemark_edges").fails_with("the keys of all edges");
    cli(&core, "edge revoke b").fails_with("no edge named b");
    cli(&core, "edge revoke a").success();
    produce(&edge, "t", "2");
    await_one_message(&edge, "the edge a was revoked");
    assert_eq!(
        (cli(&core, "consume a.t").success().as_str(), &status(&core, "a")["state"]),
        ("1\n", &"revoked".into())
    );
    drop(edge);
    let old = start(invite(&core, "a"));
    await_values(&core, "a.t", "1 2");

    let new = site(&format!("--join {}", invite(&core, "a --replace"))).start();
    await_one_message(&old, "no longer accepts the key");
    produce(&new, "t", "9");
    await_values(&core, "a.t", "1 2 9");
    cli(&core, "mirror resume a.t --new-name elsewhere").fails_with("keep the prefix");
    cli(&core, "mirror resume a.t --new-name a.t2").success();
    await_values(&core, "a.t2", "9");
    ["edge revoke a", "edge remove a"].into_iter().for_each(|line| drop(cli(&core, line).success()));
    assert_eq!(cli(&core, "edge list --json").success() + &cli(&core, "consume a.t").success(), "1\n2\n9\n");
    cli(&core, "topic delete __tidemark_edges").success();
    await_output(&core, "edge invite b", Token::PREFIX);
}

#[test]
fn a_clone_is_refused_and_its_records_arrive_under_a_name_of_its_own() {
    let (home, core) = (tempfile::tempdir().unwrap(), core("").start());
    let mut edge = join(&core, "a", "");
    produce(&edge, "t", "1");
    edge.terminate();
    copy_dir(edge.data(), &home.path().join("clone"));
    let edge = edge.restart();
    produce(&edge, "t", "2");
    await_values(&core, "a.t", "1 2");

    let clone = site("").data(home.path().join("clone")).start();
    produce(&clone, "t", "7 8 9");
    await_one_message(&clone, "the data directory was cloned");
    await_output(&core, "edge list", "cloned data directory");
    produce(&edge, "t", "3");
    await_values(&core, "a.t", "1 2 3");
    assert_eq!(edge.printed().matches("is connected to the core").count(), 1);
    drop(clone);
    let _clone = site(&format!("--join {}", invite(&core, "b"))).data(home.path().join("clone")).start();
    await_values(&core, "b.t", "1 7 8 9");
}

#[test]
fn a_side_that_is_too_old_says_so() {
    let mut old = core("").at_level_0().start();
    cli(&old, "edge invite a").fails_with("tidemark cluster upgrade");
    assert_eq!(cli(&old, "topic list").success(), "", "nothing new is stored below the level");
    old.terminate();

    let core = core("").start();
    let token = Token::parse(&invite(&core, "a")).unwrap();
    let from_the_future = block_on(async {
        Visitor::join(Box::new(tokio::net::TcpStream::connect(&token.addresses[0]).await.unwrap()), &token, 2).await
    });
    assert!(from_the_future.err().unwrap().to_string().contains("the core is too old"));
    let mut without_link = token.clone();
    without_link.addresses = vec![core.kafka().to_string()];
    await_one_message(&site(&format!("--join {}", without_link.encode())).start(), "too old");

    let edge = site(&format!("--join {}", token.encode())).data(old.data()).start();
    await_one_message(&edge, "tidemark cluster upgrade");
    cli(&edge, "cluster upgrade").success();
    await_state(&core, "a", "online");
}

#[test]
fn names_and_settings_that_cannot_work_are_refused() {
    let core = core("").start();
    produce(&core, "orders.eu", "1");
    for (name, why) in [("a.b", "small letters"), ("Plant", "small letters"), ("orders", "in use by topic orders.eu")] {
        cli(&core, &format!("edge invite {name}")).fails_with(why);
    }
    for name in ["to", "all", "core", "service", "hono", "dlq"] {
        cli(&core, &format!("edge invite {name}")).fails_with("reserved");
    }
    cli(&site("").start(), "edge invite a").fails_with("--edge-listen");
    let join = format!("--join {}", invite(&core, "a"));
    for (flags, why) in [
        ("--expose hmi=127.0.0.1:1", "has not joined a core"),
        ("--mirror-topics t", "the target, is not"),
        ("--join=", "the token is empty"),
        ("--edge-listen 127.0.0.1:0 --edge-advertise 0.0.0.0:1", "--edge-advertise"),
        (&format!("{join} --expose hmi"), "NAME=HOST:PORT"),
        (&format!("{join} --import x=0.0.0.0:1"), "--allow-plaintext"),
        (&format!("{join} --mirror-to 127.0.0.1:1"), "remove --mirror-to"),
        (&format!("{join} --mirror-prefix b."), "begin with a."),
        (&format!("{join} --join-proxy socks5://127.0.0.1:1"), "http://HOST:PORT"),
    ] {
        let refusal = site(flags).try_start().unwrap_err();
        assert!(refusal.contains(why), "{flags}: {refusal}");
    }
}
