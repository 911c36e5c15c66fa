//! The steps of every run: load, scheduled faults, the final phase and the verdict.

use std::{path::PathBuf, sync::Arc, time::Duration};

use harness::{
    checker::{self, Report, Settings, Verdict},
    rig::{
        Cluster, Factory, Fault, Fleet, Librdkafka, LiveKeys, Load, Network, OwnClient, Pace, Recorder, Schedule,
        Transactions, WHOLE_WITHIN, Workload, compare_replicas, final_phase, last_records, run,
    },
};
use tidemark_client::{Client, ClientConfig, admin::NewTopic};

/// A delivery timeout that outlasts every outage, so that most outcomes are known.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// A delivery timeout shorter than many outages, which produces unknown outcomes. It is not for librdkafka (see
/// `rig::librdkafka`).
pub const SHORT_TIMEOUT: Duration = Duration::from_millis(1_200);
/// The number of concurrent transactional clients.
const TRANSACTIONAL: u64 = 6;
const TOPICS: usize = 5;
const PARTITIONS: i32 = 2;
/// Every run has at least this many acknowledged records, however slow the machine is.
const ACKS_MIN: u64 = 1_001;

/// A number that the environment may set.
pub fn number_from(variable: &str, otherwise: u64) -> u64 {
    std::env::var(variable).map_or(otherwise, |text| text.parse().expect("a number"))
}

/// A cluster with topics, clients and a history.
pub struct Run {
    pub cluster: Cluster,
    pub recorder: Arc<Recorder>,
    name: &'static str,
    seed: u64,
    keys: Arc<LiveKeys>,
    factories: Vec<Arc<dyn Factory>>,
    /// The directory for data and clocks, if the test owns it.
    pub home: Option<tempfile::TempDir>,
}

impl Drop for Run {
    /// Keeps the history and the brokers' output if the test failed or the user asked for them.
    fn drop(&mut self) {
        if std::thread::panicking() || std::env::var_os("FAULTS_DIR").is_some() {
            return;
        }
        self.cluster.fleet.forget_output();
        let _ = std::fs::remove_file(self.recorder.path());
    }
}

/// Where a history is kept.
fn place(name: &str, seed: u64) -> PathBuf {
    let dir = std::env::var_os("FAULTS_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    dir.join(format!("tidemark-{name}-{seed}-{}.jsonl", std::process::id()))
}

/// Waits until all brokers have registered, which happens shortly after their ports open.
async fn await_brokers(client: &Client, count: usize) {
    let end = std::time::Instant::now() + harness::wait::TIMEOUT;
    loop {
        let existing = client.admin().describe_cluster().await.map(|described| described.brokers.len());
        if existing.as_ref().is_ok_and(|existing| *existing == count) {
            return;
        }
        assert!(std::time::Instant::now() < end, "of {count} brokers there are {existing:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn create_topics(bootstrap: &[String], topics: &[String], replication_factor: i16) {
    let client = Client::connect(ClientConfig::new(bootstrap.iter().cloned())).await.expect("a client");
    await_brokers(&client, bootstrap.len()).await;
    let topics: Vec<_> = topics
        .iter()
        .map(|name| {
            let topic = NewTopic::new(name).partitions(PARTITIONS).replication_factor(replication_factor);
            // A clock jump makes records appear expired or from the future.
            topic.config("retention.ms", "-1").config("message.timestamp.after.max.ms", i64::MAX.to_string())
        })
        .collect();
    for (name, created) in client.admin().create_topics(&topics, false).await.expect("an answer") {
        created.unwrap_or_else(|error| panic!("topic {name}: {error}"));
    }
}

impl Run {
    /// Creates the topics and clients for a running fleet with these broker ids.
    pub fn prepare(
        name: &'static str,
        mut fleet: Fleet,
        network: Option<Network>,
        node_ids: Vec<i32>,
        delivery_timeout: Duration,
    ) -> Self {
        let seed = number_from("FAULTS_SEED", 1);
        let topics: Vec<_> = (0..TOPICS).map(|n| format!("{name}-{n}")).collect();
        let bootstrap = fleet.bootstrap();
        let replication_factor = i16::try_from(fleet.len().min(3)).unwrap();
        harness::block_on(create_topics(&bootstrap, &topics, replication_factor));
        let history = place(name, seed);
        fleet.keep_output(&history.with_extension("broker"));
        let recorder = Recorder::create(&history, Settings::default()).expect("a file for the history");
        let keys = Arc::new(LiveKeys::new(topics, PARTITIONS));
        let factories: Vec<Arc<dyn Factory>> = vec![
            Arc::new(OwnClient::new(&bootstrap, delivery_timeout)),
            Arc::new(Librdkafka::new(&bootstrap, LONG_TIMEOUT)),
        ];
        let cluster = Cluster::new(fleet, network, node_ids, Arc::clone(&keys));
        Self { cluster, recorder: Arc::new(recorder), name, seed, keys, factories, home: None }
    }

    /// Starts load from both kinds of client, and returns once it is running.
    pub fn load(&self) -> Workload {
        let load = Load {
            processes: 2,
            sends_per_s: number_from("FAULTS_RATE", 150),
            in_flight_max: 300,
            crash_every: Duration::from_secs(5),
            rotate_every: Duration::from_secs(3),
            seed: self.seed,
        };
        let workload = Workload::start(&self.recorder, &self.keys, &self.factories, load);
        self.await_acks(200);
        workload
    }

    /// Waits for `count` more acknowledgements.
    pub fn await_acks(&self, count: u64) {
        let enough = self.recorder.acked() + count;
        let is_enough = || (self.recorder.acked() >= enough).then_some(());
        harness::eventually("records are acknowledged", harness::wait::TIMEOUT, is_enough);
    }

    /// Injects faults under load for `seconds`, unless the environment overrides that, with about `calm_ms` before
    /// each. Heals the cluster and returns the number of faults.
    pub fn faults(&mut self, mix: &[(Fault, u64)], seconds: u64, calm_ms: u64) -> usize {
        self.long_faults(mix, seconds, calm_ms, 1_500)
    }

    /// Like [`Self::faults`], with faults that last up to `lasts_ms_max`.
    pub fn long_faults(&mut self, mix: &[(Fault, u64)], seconds: u64, calm_ms: u64, lasts_ms_max: u64) -> usize {
        let seconds = number_from("FAULTS_SECONDS", seconds);
        let pace = Pace { total_ms: seconds * 1000, calm_ms: (calm_ms / 2, calm_ms * 3 / 2), lasts_ms_max };
        let schedule = Schedule::draw(self.seed, pace, mix);
        println!("{}: FAULTS_SEED={} FAULTS_SECONDS={seconds}\n{schedule}", self.name, self.seed);
        let workload = self.load();
        let done = run(&schedule, &mut self.cluster, &self.recorder);
        self.await_acks(ACKS_MIN.saturating_sub(self.recorder.acked()));
        workload.stop();
        self.cluster.restore();
        done
    }

    /// Injects faults under a transactional load until the required number of transactions has committed.
    pub fn faults_amid_transactions(
        &mut self,
        mix: &[(Fault, u64)],
        seconds: u64,
        calm_ms: u64,
        committed: u64,
    ) -> usize {
        let seconds = number_from("FAULTS_SECONDS", seconds);
        let pace = Pace { total_ms: seconds * 1000, calm_ms: (calm_ms / 2, calm_ms * 3 / 2), lasts_ms_max: 3_000 };
        let client = Librdkafka::new(&self.cluster.fleet.bootstrap(), LONG_TIMEOUT);
        let transactions = Transactions::start(&self.recorder, &self.keys, client, TRANSACTIONAL, self.seed);
        self.await_acks(50);
        let mut done = 0;
        for seed in self.seed.. {
            let schedule = Schedule::draw(seed, pace, mix);
            println!("{}: FAULTS_SEED={seed} FAULTS_SECONDS={seconds}\n{schedule}", self.name);
            done += run(&schedule, &mut self.cluster, &self.recorder);
            self.cluster.restore();
            if transactions.committed() >= committed {
                break;
            }
        }
        transactions.stop();
        last_records(&self.recorder, &*self.factories[0], &self.keys.all(), LONG_TIMEOUT);
        done
    }

    /// Runs the final phase, stops the brokers, compares the replicas and checks the verdict.
    pub fn judge(&mut self, limit: Duration, expected: Verdict) -> Report {
        let keys = self.keys.all();
        if final_phase(&self.recorder, &self.factories, &keys, limit) {
            self.cluster.await_recovery(WHOLE_WITHIN);
            println!("the metadata lists replicas as out of sync: {:?}", self.cluster.out_of_sync());
            let logs = compare_replicas(&mut self.cluster.fleet, &keys, &self.recorder);
            println!("{logs} logs compared");
        }
        self.recorder.flush().expect("the history's file");
        let path = self.recorder.path();
        let file = std::fs::File::open(path).expect("the history");
        let report = checker::check(std::io::BufReader::new(file));
        let report = report.unwrap_or_else(|bad| panic!("{}: {bad}", path.display()));
        println!("{}: {report}", path.display());
        assert_eq!(report.verdict, expected, "{}", path.display());
        report
    }
}
