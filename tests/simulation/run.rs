//! One run: the cluster forms, the clients work through the faults, and then everything must recover and agree.

use std::{
    cell::Cell,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    rc::Rc,
};

use futures_util::{FutureExt, future::join_all};
use harness::{
    checker::{self, Event, Settings, State, Verdict},
    rig::Recorder,
};
use rustix::process::{Resource, Rlimit, setrlimit};
use tidemark_server::os::random::Random;
use tokio::task::spawn_local;

use crate::{
    client::{Apps, Client},
    faults::Faults,
    network::host_of,
    plan::{PLAIN, Plan, SHORT, SOURCE, TRANSACTED, one_of},
    store::{BUCKET, Bucket},
    threads, trace,
    world::{CLIENTS, World},
};

/// The time for the cluster to form, and to recover after the last fault.
const SETTLES_WITHIN_MS: u64 = 90_000;

/// A task that never waits stops the simulated time. The kernel then ends the process.
const CPU_SECONDS_MAX: u64 = if cfg!(debug_assertions) { 300 } else { 30 };

/// What the clients are doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    CreatingTopics,
    Writing,
    ComparingReplicas,
    Done,
}

/// Runs a seed, prints the hash of its trace and its counts, and ends the process. A failure is a panic.
pub fn run(seed: u64, prints: bool, is_tiered: bool) -> bool {
    let history = tempfile::Builder::new().prefix("tidemark-history-").tempfile().unwrap().into_temp_path();
    end_at_panic(history.to_path_buf(), prints);
    begin(seed, prints);
    let random = Random::seeded(!seed);
    let upload_ms = is_tiered.then(|| {
        BUCKET.get_or_init(|| Bucket::new(Random::seeded(random.u64())));
        one_of(&random, &[200, 500, 2000])
    });
    let plan = Rc::new(Plan { upload_ms, ..Plan::of(&random) });
    tracing::info!(?plan, "the run begins");
    let recorder = Recorder::create(&history, Settings::default()).unwrap();
    let apps = Rc::new(Apps::new(plan.clone(), Random::seeded(random.u64()), recorder));
    let (mut world, stage) = (World::new(&plan, random), Rc::new(Cell::new(Stage::CreatingTopics)));
    world.sim.client(host_of(CLIENTS), work(apps.clone(), stage.clone()));
    let reach = |world: &mut World, wanted| {
        let reached = world.pass_until(SETTLES_WITHIN_MS, |_, _| (stage.get() >= wanted).then_some(()));
        assert!(reached.is_some(), "the healthy cluster makes no progress while the clients are {:?}", stage.get());
    };
    reach(&mut world, Stage::Writing);
    world.pass(world.random.between(0, 2000));
    plan.faults.iter().for_each(|fault| Faults { world: &mut world, apps: &apps }.cause(*fault));
    apps.ends.set(true);
    BUCKET.get().inspect(|bucket| bucket.is_healed.store(true, std::sync::atomic::Ordering::SeqCst));
    reach(&mut world, Stage::Done);

    apps.recorder.flush().unwrap();
    let lines = std::fs::read(&history).unwrap();
    let report = checker::check(&lines[..]).unwrap();
    assert!(report.verdict == Verdict::Valid, "the history is wrong: {}\n{report}", forbidden(&report));
    let ((logged, counts), mut hasher) = (trace::summary(), DefaultHasher::new());
    (logged, lines).hash(&mut hasher);
    let counts: String = counts.iter().map(|(moment, count)| format!(" {moment:?}={count}")).collect();
    let (acknowledged, seconds) = (apps.acknowledged.borrow().len(), threads::now().as_secs());
    println!("{:016x} Seconds={seconds} Acknowledged={acknowledged}{counts}", hasher.finish());
    drop(history);
    // The brokers' threads wait for turns that never come.
    std::process::exit(0)
}

fn forbidden(report: &checker::Report) -> String {
    let found = report.found.iter().filter(|(_, found)| found.forbidden > 0);
    found.map(|(anomaly, _)| anomaly.name()).collect::<Vec<_>>().join(", ")
}

/// Makes a panic in any task or thread a failure, also where the broker would survive it.
fn end_at_panic(history: PathBuf, keeps_history: bool) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // The cleaner of a crashed broker may still wait on its runtime.
        if panic.payload_as_str().is_some_and(|text| text.contains("being shutdown")) {
            return;
        }
        print(panic);
        eprintln!("The run has failed after {:.3} simulated seconds.", threads::now().as_secs_f64());
        match keeps_history {
            true => eprintln!("The clients' history is in {}.", history.display()),
            false => drop(std::fs::remove_file(&history)),
        }
        std::process::exit(1);
    }));
}

async fn work(apps: Rc<Apps>, stage: Rc<Cell<Stage>>) -> turmoil::Result {
    let (client, plan) = (|| Client::new(&apps), apps.plan.clone());
    join_all(plan.keys.iter().map(async |key| client().create(*key).await)).await;
    let queue = if apps.random.one_in(2) { Some(client().create_queue().await) } else { None };
    let mut clients = vec![client().commit_offsets(PLAIN).boxed_local()];
    if plan.has_amqp() {
        clients.push(client().move_over_amqp().await.boxed_local());
    }
    if plan.has_mqtt {
        clients.push(client().subscribe_over_mqtt().await.boxed_local());
    }
    stage.set(Stage::Writing);
    for key in plan.keys.iter().copied() {
        clients.push(client().consume(key).boxed_local());
        clients.push(if key == TRANSACTED {
            client().transact().boxed_local()
        } else {
            client().produce(key).boxed_local()
        });
        clients.extend(match key {
            PLAIN => Some(client().produce(key).boxed_local()),
            SHORT => Some(client().delete_old_records().boxed_local()),
            SOURCE => Some(client().commit_offsets(key).boxed_local()),
            _ => None,
        });
    }
    for (queue, is_member) in queue.iter().cycle().zip([false, false, true]) {
        clients.push(client().work(queue.clone(), is_member).boxed_local());
    }
    if apps.random.one_in(2) {
        clients.push(client().operate().boxed_local());
    }
    let highest = Rc::new(Cell::new((-1, 0)));
    for broker in plan.core().into_iter().filter(|_| plan.pause_ms_max < 100) {
        let (watcher, highest) = (client(), highest.clone());
        clients.push(async move { watcher.watch_end(broker, PLAIN, &highest).await }.boxed_local());
    }
    join_all(clients.into_iter().map(spawn_local)).await;
    stage.set(Stage::ComparingReplicas);
    if let Some(bucket) = BUCKET.get() {
        join_all(plan.keys.iter().map(|key| client().check_bucket(*key, bucket))).await;
    }
    apps.recorder.event(Event::Final(State::Begin));
    join_all(plan.keys.iter().map(|key| client().check_replicas(*key))).await;
    apps.recorder.event(Event::Final(State::End));
    if let Some(queue) = queue {
        client().check_queue(&queue).await;
    }
    stage.set(Stage::Done);
    std::future::pending().await
}

/// Takes over the threads, the time and the log of this process.
pub fn begin(seed: u64, prints: bool) {
    let limit = Rlimit { current: Some(CPU_SECONDS_MAX), maximum: Some(CPU_SECONDS_MAX) };
    setrlimit(Resource::Cpu, limit).unwrap();
    threads::begin(seed);
    trace::begin(prints);
}

/// Like [`begin`], and returns a folder for backups, which a failure removes.
pub fn begin_with_folder(seed: u64, prints: bool) -> PathBuf {
    let folder = tempfile::tempdir().unwrap().keep();
    let report = std::panic::take_hook();
    let leftover = folder.clone();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        let _ = std::fs::remove_dir_all(&leftover);
        std::process::exit(1)
    }));
    begin(seed, prints);
    folder
}

/// Removes that folder and ends the process, because the brokers' threads wait for turns that never come.
pub fn end(folder: &Path) -> ! {
    std::fs::remove_dir_all(folder).unwrap();
    std::process::exit(0)
}
