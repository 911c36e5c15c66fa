//! The rules of the runner, in simulated time. `tests/jobs` has the broker's real jobs.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_wire::health::HealthSource;
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};

use crate::{Audience, Next, Runner, While};

async fn pass(seconds: f64) {
    sleep(Duration::from_secs_f64(seconds)).await;
}

async fn beside(job: BoxFuture<'_, ()>, test: impl Future<Output = ()>) {
    tokio::select! {
        () = job => panic!("the job has ended"),
        () = test => {}
    }
}

fn problems(runner: &Runner) -> Vec<String> {
    runner.problems().into_iter().map(|problem| format!("{} {}", problem.kind, problem.message)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_lasting_failure_is_a_problem_until_a_change_cures_it() {
    let (runner, fails, change) = (Runner::default(), AtomicBool::new(true), Notify::new());
    let job = runner.job("j", "it waits").woken_by(&change).retrying(Duration::from_secs(1), Duration::from_secs(60));
    let test = async {
        pass(1.9).await;
        assert_eq!(problems(&runner), [""; 0]);
        pass(48.1).await;
        assert_eq!(problems(&runner), ["job it waits: no"]);
        assert_eq!(runner.totals()["j"].failures, 6);
        fails.store(false, Relaxed);
        change.notify_one();
        pass(0.1).await;
        assert_eq!(problems(&runner), [""; 0]);
        pass(1000.0).await;
        assert_eq!(runner.totals()["j"].steps, 7);
    };
    beside(job.run(|| async { if fails.load(Relaxed) { Err("no") } else { Ok(()) } }), test).await;
}

#[tokio::test(start_paused = true)]
async fn a_step_can_choose_the_pause_after_its_failure() {
    let runner = Runner::default();
    let running = runner.job("j", "").run_with(
        || (),
        |(), turn| {
            turn.retry_after(|failures| Duration::from_secs(10) * failures);
            async { Err::<(), _>("no") }.boxed()
        },
    );
    let test = async {
        for (seconds, failures) in [(9.0, 1), (2.0, 2), (18.0, 2), (2.0, 3)] {
            pass(seconds).await;
            assert_eq!(runner.totals()["j"].failures, failures);
        }
    };
    beside(running, test).await;
}

#[tokio::test(start_paused = true)]
async fn a_step_that_works_hides_no_failure_of_another_partition() {
    let (runner, steps) = (Runner::default(), AtomicU32::new(0));
    let job = runner.job("j", "it waits").telling(Audience::CheckOfAnyStep("k")).every(Duration::from_secs(1));
    let test = async {
        pass(29.0).await;
        assert_eq!(problems(&runner), ["k it waits: no (this has happened within the last 30 s)"]);
        pass(2.0).await;
        assert_eq!(problems(&runner), [""; 0]);
    };
    beside(job.run(|| async { if steps.fetch_add(1, Relaxed) == 0 { Err("no") } else { Ok(()) } }), test).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_begins_with_a_new_state_and_the_former_has_no_problem() {
    let (runner, leads, ends) = (Runner::default(), watch::Sender::new(false), AtomicU32::new(0));
    let job = runner.job("j", "it waits").owned_by(While::new(leads.subscribe(), || *leads.borrow()));
    let job = job.finally(|| async { _ = ends.fetch_add(1, Relaxed) }.boxed());
    let running =
        job.run_with(|| ends.load(Relaxed), |turns, _| async move { Err::<(), _>(turns.to_string()) }.boxed());
    let test = async {
        for (is_leader, expected) in [(false, None), (true, Some("0")), (false, None), (true, Some("1"))] {
            leads.send_replace(is_leader);
            pass(10.0).await;
            assert_eq!(problems(&runner), Vec::from_iter(expected.map(|cause| format!("job it waits: {cause}"))));
            assert_eq!(runner.totals().get("j").map_or(0, |totals| totals.running), i64::from(is_leader));
        }
    };
    beside(running, test).await;
}

#[tokio::test(start_paused = true)]
async fn a_step_gets_its_time_to_finish_and_no_more() {
    for (needs, finishes) in [(4.0, true), (6.0, false)] {
        let has_finished = AtomicBool::new(false);
        let job = Runner::default().job("j", "").until(pass(1.0).boxed()).finishing_within(Duration::from_secs(5));
        let step = |ended: BoxFuture<'static, ()>| async {
            ended.await;
            pass(needs).await;
            has_finished.store(true, Relaxed);
            Next::Now
        };
        job.run_with(|| (), |(), turn| step(turn.ended()).boxed()).await;
        assert_eq!(has_finished.into_inner(), finishes);
    }
}
