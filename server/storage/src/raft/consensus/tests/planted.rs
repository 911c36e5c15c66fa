//! Mutation tests: each planted bug must make an existing test fail. Every test runs in its own process, with and
//! without the bug. `.ci/long` runs this and prints a table.

use std::process::{Command, Output};

use tokio::time::Instant;

use crate::os::planted::{Bug, VARIABLE};

/// A test that must find the bug.
fn finder(bug: Bug) -> &'static str {
    match bug {
        Bug::AckBeforeSync | Bug::DirectoryNotSynced => {
            "raft::storage::tests::committed_batches_survive_a_power_cut_and_written_ones_a_kill_at_every_step"
        }
        Bug::SyncedTooEarly | Bug::SegmentNameNotSynced => {
            "raft::storage::tests::random::random_work_agrees_with_a_model_after_a_crash_at_any_call"
        }
        Bug::VoteOvertakesSync => "raft::consensus::tests::traps::a_vote_waits_for_frames_that_bypass_the_journal",
        Bug::VoteBeforeSync => "raft::consensus::tests::traps::a_vote_does_not_overtake_an_entry",
        Bug::TruncationNotJournaled => "raft::consensus::tests::crash::truncated_frames_do_not_reappear",
        Bug::DamageTakenForTheEnd => "journal::tests::corruption_below_a_synced_mark_is_damage_and_never_a_clean_end",
        Bug::TornTailTrusted => {
            "raft::consensus::tests::confirm::corruption_that_looks_like_a_torn_write_loses_nothing"
        }
        Bug::OldIncarnationRejoins => {
            "raft::consensus::tests::crash::a_member_whose_votes_may_be_lost_does_not_come_back"
        }
        Bug::LeaderRestored => "raft::consensus::tests::traps::a_leader_that_restarts_does_not_continue_in_its_term",
        Bug::LostEntriesNotRepaired => {
            "raft::consensus::tests::traps::a_follower_that_lost_what_it_acknowledged_is_repaired"
        }
        Bug::SnapshotNotSynced => {
            "raft::consensus::tests::crash::a_snapshot_is_installed_whole_or_not_at_all_after_a_crash_at_any_call"
        }
        Bug::DuplicateAppended => "raft::consensus::tests::story::nothing_acknowledged_is_lost_whatever_happens",
        Bug::ProducersForgotten => {
            "partition::tests::sequences_are_validated_against_the_end_and_silent_producers_forgotten"
        }
        Bug::IndexNotChecked => "log::index::tests::rows_are_found_in_file_and_tail_and_bad_ones_noticed",
        Bug::ReadPastHighWatermark | Bug::StaleEnd => {
            "partition::tests::lagging::the_end_is_not_reported_before_a_new_leader_knows_what_is_committed"
        }
        Bug::EpochNotChecked => "partition::tests::offsets_are_found_by_special_timestamp_and_by_epoch",
        Bug::StableEndIgnored => "log::tests::transactions::transactions_follow_a_plain_model",
        Bug::DeletedBeforeCommit
        | Bug::OwnFileDecides
        | Bug::DefaultsNotRestored
        | Bug::SweptWithoutCommit
        | Bug::UnknownObjectsSwept
        | Bug::SlicesNotChecked => unreachable!("the simulation searches for it"),
        Bug::OffsetNotCommitted => unreachable!("`group::tests::planted` searches for it"),
    }
}

#[allow(clippy::disallowed_methods, reason = "the test runs itself")]
fn run(test: &str, bug: Option<Bug>) -> Output {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--include-ignored", "--test-threads", "1"]).env("RUST_BACKTRACE", "0");
    match bug {
        Some(bug) => command.env(VARIABLE, format!("{bug:?}")),
        None => command.env_remove(VARIABLE),
    };
    command.output().unwrap()
}

/// The start of the panic message.
fn reason(output: &Output) -> String {
    let message = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    let mut lines = message.lines().skip_while(|line| !line.contains("panicked at"));
    lines.nth(1).unwrap_or("the test did not finish").chars().take(70).collect()
}

#[test]
#[ignore = "two minutes: .ci/long"]
fn planted_bugs_are_found() {
    let mut missed = Vec::new();
    for bug in Bug::ALL.into_iter().filter(|bug| *bug != Bug::OffsetNotCommitted) {
        let (test, began) = (finder(bug), Instant::now());
        let sound = run(test, None);
        let ran = String::from_utf8_lossy(&sound.stdout).contains("1 passed");
        let found = run(test, Some(bug));
        let verdict = match (sound.status.success() && ran, found.status.success()) {
            (false, _) => "FAILS WITHOUT IT".to_owned(),
            (true, true) => "NOT FOUND".to_owned(),
            (true, false) => reason(&found),
        };
        if !ran || !sound.status.success() || found.status.success() {
            missed.push(bug);
        }
        let short = test.rsplit("::").next().unwrap_or(test);
        eprintln!("{bug:?} | {short} | {:.1} s | {verdict}", began.elapsed().as_secs_f64());
    }
    assert!(missed.is_empty(), "{missed:?}");
}
