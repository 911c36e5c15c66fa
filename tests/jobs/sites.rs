//! A regional site of three brokers, between a core and an edge, in which every job has work.

use std::{io::Write, net::TcpStream, path::PathBuf};

use harness::{Broker, bucket::Bucket, free_address, free_ports, until};
use tempfile::TempDir;

use crate::{
    brokers::ThreeBrokers,
    buckets::tiering::setup::tiered,
    edge::sites::{await_output, await_state, core, invite, join, with},
    mqtt::setup::client,
    program::cli,
};

const FAILING: &str = "TIDEMARK_TEST_FAILING_JOBS";
const MQTT: &str = "--mqtt 127.0.0.1:0";

pub struct Sites {
    pub top: Broker,
    pub region: ThreeBrokers,
    pub edge: Broker,
    list: PathBuf,
    _files: (TempDir, Bucket),
}

/// Returns the value of a job's metric.
pub fn count(metrics: &str, metric: &str, job: &str) -> u64 {
    let series = format!("tidemark_{metric}{{name=\"{job}\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).unwrap_or(0)
}

impl Sites {
    /// The jobs that end with their first success fail once on the way.
    pub fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let list = home.path().join("failing");
        std::fs::write(&list, "link-start").unwrap();
        let top = core(&format!("{MQTT} --mqtt-sites")).http().environment(FAILING, &list).start();
        until("the log has the link", || top.printed().contains("a test has made link-start fail"));
        std::fs::write(&list, "devices-start").unwrap();

        let token = invite(&top, "region --host region.example");
        let bucket = Bucket::new();
        std::fs::write(home.path().join("passwd"), "").unwrap();
        let region = ThreeBrokers::start_with(|id, options| {
            let file = home.path().join(format!("{id}.conf"));
            let lines =
                format!("listener {} 127.0.0.1\npassword_file {}/passwd\n", free_ports(1)[0], home.path().display());
            std::fs::write(&file, lines).unwrap();
            let flags = format!(
                "--join {token} --managed --edge-listen {} {MQTT} --mqtt-sites --stomp 127.0.0.1:0 --mosquitto-config {}",
                free_address(),
                file.display()
            );
            let options = tiered(with(options, &flags), &bucket).http().environment(FAILING, &list);
            options
                .set("tidemark.join.certificate", &home.path().join(format!("{id}.pem")).to_string_lossy())
                .set("default.replication.factor", "3")
                .set("tidemark.remote.upload.ms", "500")
                .set("tidemark.remote.recovery.ms", "600000")
        });
        let first = region.broker(1);
        await_state(&top, "region", "online");
        let edge = join(first, "plant", MQTT);
        cli(first, "tenant add acme --edge plant").success();
        await_output(region.broker(2), "cluster status", "a test has made devices-start fail");
        let sites = Self { top, region, edge, list, _files: (home, bucket) };
        sites.fail([]);
        sites.give_work();
        sites
    }

    fn give_work(&self) {
        let first = self.region.broker(1);
        cli(&self.top, "tenant add far --edge region").success();
        let bridge = format!("mqtt bridge add b {} --out bridged/# --set restart_timeout=1", self.top.port("mqtt"));
        for line in
            ["tenant add local", "device add local pump", "topic create t", "route add r --from t --to u", &bridge]
        {
            cli(first, line).success();
        }
        cli(first, &format!("table create lake --from t --to file://{}", self.list.with_file_name("lake").display()))
            .success();
        for line in ["produce gone 1", "topic delete gone"] {
            cli(first, line).success();
        }
        let mut stomp = TcpStream::connect(first.port("stomp")).unwrap();
        let frames =
            "CONNECT\naccept-version:1.2\nclient-id:c\n\n\0SUBSCRIBE\nid:1\ndestination:/topic/t\ndurable:true\n\n\0";
        stomp.write_all(frames.as_bytes()).unwrap();
        cli(&self.edge, "produce hono.command_response.acme first").success();
        client(&self.edge).publish("up", "first");
        client(&self.top).publish("region/down", "first");
        until("the subscription is stored", || count(&first.metrics(), "jobs_running", "amqp-sweep") == 1);
    }

    /// Makes exactly these jobs fail from now on.
    pub fn fail<'a>(&self, jobs: impl IntoIterator<Item = &'a str>) {
        std::fs::write(&self.list, Vec::from_iter(jobs).join("\n")).unwrap();
    }

    pub fn failures(&self, job: &str) -> u64 {
        self.metrics().iter().map(|page| count(page, "job_failures_total", job)).sum()
    }

    /// Returns the metrics of the region's running brokers.
    pub fn metrics(&self) -> Vec<String> {
        self.region.all_running().map(Broker::metrics).collect()
    }
}
