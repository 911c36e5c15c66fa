//! How many bytes does a steady flow of MQTT messages write to a card? It needs root, `mkfs.ext4` and Mosquitto.
//!
//! Each case has ext4 on a loop device of its own, and all run at the same time. A persistent session subscribes at QoS 1.
//! `--seconds` below 600 counts as 600, so that the writes that happen every five minutes are included.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    thread,
    time::{Duration, Instant},
};

use harness::{
    Broker, BrokerOptions, Process, free_address,
    mqtt::{Connect, Message, Mqtt, PUBACK, QOS1, RETAIN},
    until,
};
use rig::{Failure, Options};
use tempfile::TempDir;

const PAUSE: Duration = Duration::from_millis(100);
const PAYLOAD_BYTES: usize = 100;
const PAYLOAD_GB_PER_DAY: f64 = 0.0864;
/// The start, the new topics and the first writes are not measured.
const WARM_UP: Duration = Duration::from_secs(60);
const INTERVAL_S: u32 = 60;
/// A new journal fills its files with zeros, once in the life of a box. So many pictures of 100 kB bring it past that.
const PICTURES: usize = 2600;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Default,
    Interval,
    /// The same on a file system with `lazytime`.
    LazyInterval,
    /// It stores no history, and saves its state at the same interval.
    Mosquitto,
}

fn main() -> ExitCode {
    rig::bench("wear: the bytes that ten MQTT messages of 100 B a second write in a day", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let core = BrokerOptions::new(&options.program).set("tidemark.edge.listener", &free_address().to_string()).start();
    let mut cases = Vec::new();
    for (server, qos) in [(Server::Default, 0), (Server::Default, QOS1), (Server::Interval, QOS1)] {
        cases.extend(
            [(qos, false), (qos | RETAIN, false), (qos | RETAIN, true)].map(|(flags, edge)| (server, flags, edge)),
        );
    }
    cases.push((Server::LazyInterval, QOS1 | RETAIN, false));
    cases.extend([0, RETAIN, QOS1, QOS1 | RETAIN].map(|flags| (Server::Mosquitto, flags, false)));
    let results = thread::scope(|scope| {
        let start = |(index, &(server, flags, is_edge)): (usize, &(Server, u8, bool))| {
            let core = is_edge.then_some((&core, index));
            scope.spawn(move || measure(options, server, flags, core).map_err(|failure| failure.to_string()))
        };
        let running = Vec::from_iter(cases.iter().enumerate().map(start));
        running
            .into_iter()
            .map(|case| case.join().unwrap_or(Err("a case has failed".to_owned())))
            .collect::<Result<Vec<_>, _>>()
    })?;
    println!("| case | GB a day | flushes a day | × the payload | Mosquitto, GB a day | × Mosquitto |");
    println!("| --- | --- | --- | --- | --- | --- |");
    let measured = || cases.iter().zip(&results);
    for (&(server, flags, is_edge), [gb, flushes]) in
        measured().filter(|((server, ..), _)| *server != Server::Mosquitto)
    {
        let theirs =
            measured().find(|(case, _)| **case == (Server::Mosquitto, flags, false)).map_or(0.0, |(_, own)| own[0]);
        let words = [
            (flags & RETAIN != 0, ", retained"),
            (is_edge, ", edge"),
            (server != Server::Default, ", interval"),
            (server == Server::LazyInterval, ", lazytime"),
        ];
        let name: String = words.iter().filter(|(applies, _)| *applies).map(|(_, word)| *word).collect();
        let (qos, floor) = (flags >> 1, gb / PAYLOAD_GB_PER_DAY);
        println!("| QoS {qos}{name} | {gb:.2} | {flushes:.0} | {floor:.1} | {theirs:.2} | {:.1} |", gb / theirs);
    }
    Ok(())
}

/// Returns the gigabytes and the flushes of a day.
fn measure(options: &Options, server: Server, flags: u8, core: Option<(&Broker, usize)>) -> Result<[f64; 2], Failure> {
    let card = Card::mount(if server == Server::LazyInterval { "loop,noatime,lazytime" } else { "loop,noatime" })?;
    let (address, _processes) = match server {
        Server::Mosquitto => mosquitto(&card.path()).map(|(address, process)| (address, (Some(process), None)))?,
        _ => tidemark(options, server, &card.path(), core).map(|own| (own.port("mqtt"), (None, Some(own))))?,
    };
    let mut subscriber = Connect::persistent("screen").to(address).subscribed("sensors/#", 1);
    let mut publisher = Connect { id: "sensor", ..Connect::default() }.to(address);
    if server == Server::Default {
        let picture = "x".repeat(100_000);
        (0..PICTURES).for_each(|_| publisher.publish("camera", &picture));
        output(Command::new("sync").arg("-f").arg(card.path()))?;
    }
    let mut send_for = |time: Duration| {
        let start = Instant::now();
        for number in 0..(time.as_millis() / PAUSE.as_millis()) as u32 {
            thread::sleep((start + PAUSE * number).saturating_duration_since(Instant::now()));
            let payload = format!("{number:0PAYLOAD_BYTES$}");
            publisher.send(&Message::new(flags, &format!("sensors/{}/state", number % 10), &payload).encode(false));
            if flags & QOS1 != 0 {
                publisher.expect(PUBACK);
            }
            subscriber.gets(&payload);
        }
    };
    send_for(WARM_UP);
    let (before, start) = (card.counters()?, Instant::now());
    send_for(Duration::from_secs(options.seconds.max(600)));
    let (after, days) = (card.counters()?, start.elapsed().as_secs_f64() / 86_400.0);
    Ok([(after[0] - before[0]) * 512.0 / 1e9 / days, (after[1] - before[1]) / days])
}

fn tidemark(options: &Options, server: Server, dir: &Path, core: Option<(&Broker, usize)>) -> Result<Broker, Failure> {
    let mut own =
        BrokerOptions::new(&options.program).data(dir.join("data")).set("tidemark.mqtt.listeners", "127.0.0.1:0");
    if server != Server::Default {
        own = own.set("tidemark.sync.interval.ms", &(INTERVAL_S * 1000).to_string());
    }
    if let Some((core, index)) = core {
        let (name, bootstrap) = (format!("site-{index}"), core.kafka().to_string());
        let token = output(Command::new(&options.program).args(["edge", "invite", &name, "-b", &bootstrap]))?;
        own = own.argument("--join").argument(&token).environment("no_proxy", "*");
    }
    Ok(own.try_start()?)
}

fn mosquitto(dir: &Path) -> Result<(SocketAddr, Process), Failure> {
    let (address, file, mut command) = (free_address(), dir.join("mosquitto.conf"), Command::new("mosquitto"));
    let (port, dir) = (address.port(), dir.display());
    let storage = format!("persistence true\npersistence_location {dir}/\nautosave_interval {INTERVAL_S}");
    fs::write(
        &file,
        format!("listener {port} 127.0.0.1\nallow_anonymous true\nuser root\nlog_dest none\n{storage}\n"),
    )?;
    command.arg("-c").arg(file);
    let process = Process::start(command);
    until("Mosquitto listens", || Mqtt::open(address).is_some());
    Ok((address, process))
}

fn output(command: &mut Command) -> Result<String, Failure> {
    let output = command.output()?;
    if !output.status.success() {
        return Err(format!("{command:?} has failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A file system of 4 GB in a sparse file.
struct Card(TempDir);

impl Card {
    fn mount(options: &str) -> Result<Self, Failure> {
        let card = Self(TempDir::new_in(env!("CARGO_TARGET_TMPDIR"))?);
        let image = card.0.path().join("image");
        fs::File::create(&image)?.set_len(4 << 30)?;
        fs::create_dir(card.path())?;
        // Otherwise the kernel would fill the tables during the measurement.
        output(Command::new("mkfs.ext4").args(["-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"]).arg(&image))?;
        output(Command::new("mount").args(["-o", options]).arg(image).arg(card.path()))?;
        Ok(card)
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("card")
    }

    /// Returns the sectors and the flushes that the device has got.
    fn counters(&self) -> Result<[f64; 2], Failure> {
        let device = output(Command::new("findmnt").args(["-no", "MAJ:MIN"]).arg(self.path()))?;
        let text = fs::read_to_string(format!("/sys/dev/block/{device}/stat"))?;
        let field = |index| {
            text.split_whitespace().nth(index).and_then(|own| own.parse().ok()).ok_or("the kernel has no such counter")
        };
        Ok([field(6)?, field(15)?])
    }
}

impl Drop for Card {
    fn drop(&mut self) {
        drop(output(Command::new("umount").arg("-l").arg(self.path())));
    }
}
