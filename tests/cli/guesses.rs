//! Commands as somebody types them who has not read their help.

use crate::program::{broker, cli, without_broker};

#[test]
fn a_preview_changes_nothing_and_the_usual_verbs_work_for_settings() {
    let broker = broker().start();
    let run = |line| cli(&broker, line).success();
    run("topic create t");
    assert!(run("topic delete t --dry-run").contains("would be deleted"));
    cli(&broker, "topic delete absent --dry-run").fails_with("absent");
    run("topic set t retention.ms=5000");
    run("topic config set t retention.ms=7000 --dry-run");
    run("topic config delete t retention.ms --dry-run");
    assert!(run("topic config list t").contains("retention.ms=5000"));
    assert_eq!(run("mirror list"), run("mirror status"));
}

#[test]
fn a_refused_guess_gets_a_tip_that_does_no_harm() {
    for (line, tip) in [
        ("group delete g --dry-run", "has no preview"),
        ("topic delete t --yes", "needs no confirmation; --dry-run"),
        ("topic delete t --pretend", "unexpected argument"),
        ("-b 127.0.0.1:1 topic list", "options follow"),
        ("user describe", "create, list, password, logout, delete"),
    ] {
        let refused = without_broker(&Vec::from_iter(line.split(' ')));
        assert!(refused.code == Some(1) && refused.err.contains(tip) && !refused.err.contains("'-- -"), "{refused:?}");
    }
}
