//! Alarms behind a backlog, the bytes of single readings, and a core broker that freezes.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use harness::{
    BrokerOptions,
    mqtt::Connect,
    requests::create,
    rig::{LinkShape, Random},
    transactions::latest,
};

use rustix::process::Signal;

use crate::{
    Sites, await_end, command,
    core_brokers::Core,
    rig::{Failure, Options, median},
    write,
};

const NARROW: LinkShape = LinkShape { bits_per_second: 256e3, round_trip: Duration::from_millis(200) };
const READINGS: i64 = 60;

/// Each direction is measured while it has 12 batches of 1 MB to carry.
pub fn alarms(options: &Options) -> Result<(), Failure> {
    for way in ["up", "down"] {
        let Sites { edge, core, .. } = &Sites::start(options, NARROW, &[])?;
        let (source, target, from, to) =
            if way == "up" { (edge, core, "u", "e.u") } else { (core, edge, "to.e.d", "d") };
        create(&mut source.connect(), &format!("{from}-alarms"), 1, &[("tidemark.link.priority", "high")]);
        let alarm = || await_end(target, &format!("{to}-alarms"), write(source, &format!("{from}-alarms"), 1, 1).1);
        alarm()?;
        write(source, &format!("{from}0"), 12, 1000);
        let (begun, mut delays) = (Instant::now(), Vec::new());
        while latest(&mut target.connect(), &format!("{to}0"), false) < 2000 {
            sleep(Duration::from_millis(500));
            let sent = Instant::now();
            alarm()?;
            delays.push(sent.elapsed().as_secs_f64());
        }
        let share = 16e6 / begun.elapsed().as_secs_f64() / NARROW.bits_per_second;
        let (middle, slowest) = (median(&delays), delays.iter().copied().fold(0.0, f64::max));
        println!(
            "| 256 kbit/s, 200 ms, {share:.2} of it for batches of 1 MB | an alarm {way}: median {middle:.2} s, slowest {slowest:.2} s | ÷ the goal of 2 s: {:.2} |",
            slowest / 2.0
        );
    }
    Ok(())
}

/// Five devices take turns, so that each reading travels alone.
pub fn readings(options: &Options) -> Result<(), Failure> {
    let bytes_each = |settings: &[(&str, &str)]| -> Result<f64, Failure> {
        let sites = Sites::start(options, NARROW, &[settings, &[("tidemark.mqtt.listeners", "127.0.0.1:0")]].concat())?;
        let (mut devices, random, mut before) =
            ([(); 5].map(|()| Connect::default().to(sites.edge.port("mqtt"))), Random::seeded(1), 0);
        for number in -10..READINGS {
            if number == 0 {
                before = sites.link.carried_bytes();
            }
            let (oven, t, humidity) =
                (number.rem_euclid(5), random.between(1800, 2400) as f64 / 10.0, random.between(30, 60));
            let reading =
                format!(r#"{{"time":{},"temperature":{t},"humidity":{humidity},"door":"closed"}}"#, harness::now_ms());
            devices[oven as usize].publish(&format!("bakery/oven-{oven}/state"), &reading);
            sleep(Duration::from_secs(1));
        }
        await_end(&sites.core, "e.mqtt", 10 + READINGS)?;
        Ok((sites.link.carried_bytes() - before) as f64 / READINGS as f64)
    };
    let packed = bytes_each(&[])?;
    println!("| a JSON reading over MQTT each second | {packed:.0} bytes each |");
    let plain = bytes_each(&[("tidemark.link.compression", "false")])?;
    println!("| the same without compression | {plain:.0} bytes each | with ÷ without: {:.2} |", packed / plain);
    Ok(())
}

/// Stops the process that holds the link, and waits until the next records have reached the others.
pub fn frozen(options: &Options) -> Result<(), Failure> {
    let core = Core::start(options)?;
    let token = command(options, &core.brokers[0], "edge invite e")?;
    let edge = BrokerOptions::new(&options.program)
        .set("tidemark.join.token", &token)
        .set("tidemark.join.proxy", "none")
        .start();
    create(&mut edge.connect(), "t", 1, &[]);
    let send = |seen_by: &[usize]| {
        let (end, begun) = (write(&edge, "t", 3, 100).1, Instant::now());
        let has_arrived =
            || seen_by.iter().any(|place| latest(&mut core.brokers[*place].connect(), "e.t", false) == end);
        harness::eventually("the records arrive", crate::TIMEOUT, || {
            has_arrived().then(|| begun.elapsed().as_secs_f64())
        })
    };
    for _ in 0..options.rounds {
        send(&[0, 1, 2]);
        sleep(Duration::from_secs(10));
        let status: serde_json::Value = command(options, &core.brokers[0], "edge status e --json")?.parse()?;
        let holder = status["broker"].as_u64().ok_or("the edge is not online")? as usize - 1;
        core.brokers[holder].signal(Signal::STOP);
        let seconds = send(&[(holder + 1) % 3, (holder + 2) % 3]);
        core.brokers[holder].signal(Signal::CONT);
        println!(
            "| the broker with the link freezes | records arrive after {seconds:.1} s | ÷ the goal of 30 s: {:.2} |",
            seconds / 30.0
        );
    }
    Ok(())
}
