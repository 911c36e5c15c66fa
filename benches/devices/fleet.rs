//! 10,000 registered devices of one tenant.

use std::{
    thread,
    time::{Duration, Instant},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::{StreamExt, TryStreamExt, stream};
use harness::{
    Broker, block_on,
    http::Http,
    mqtt::{Connect, Mqtt, packet, text},
};
use tokio::{net::TcpStream, time::sleep_until};

use crate::{
    broker,
    rig::{Failure, Latency, Options, cpu_s, median, status_mb},
    row,
    wire::exchange,
};

const DEVICES: u32 = 10_000;
/// The further devices whose passwords have bcrypt.
const CHOSEN: usize = 60;

/// The user names and the generated passwords.
type Logins = [(String, String)];

pub fn run(options: &Options) -> Result<(), Failure> {
    let all = ["posts", "reconnects", "commands", "logins"].into_iter().zip([posts, reconnects, commands, logins]);
    for (_, measure) in all.filter(|(name, _)| options.wants(name)) {
        let (_data, broker) = broker(options)?;
        let rows = (0..DEVICES)
            .map(|number| format!("d{number},\n"))
            .chain((0..CHOSEN).map(|number| format!("c{number},chosen\n")));
        let imported =
            options.import_devices(&broker, "t", &("id,password\n".to_owned() + &rows.collect::<String>()))?;
        let login = |line: &str| Some((format!("{}@t", line.split_once(',')?.0), line.rsplit_once(',')?.1.to_owned()));
        let logins: Vec<_> = imported.lines().skip(1).filter_map(login).collect();
        if logins.len() != DEVICES as usize {
            return Err("the import has not printed a password for each device".into());
        }
        measure(&broker, &logins, options)?;
    }
    Ok(())
}

fn post(path: &str, (user, password): &(String, String)) -> Vec<u8> {
    let basic = BASE64_STANDARD.encode(format!("{user}:{password}"));
    format!("POST {path} HTTP/1.1\r\nHost: b\r\nAuthorization: Basic {basic}\r\nContent-Length: 100\r\n\r\n{:100}", "")
        .into()
}

/// Each device keeps its connection, and posts once a second.
fn posts(broker: &Broker, logins: &Logins, options: &Options) -> Result<(), Failure> {
    let address = broker.port("http");
    block_on(tokio::task::unconstrained(async {
        let streams: Vec<_> = stream::iter(logins).then(|_| TcpStream::connect(address)).try_collect().await?;
        let (began, before) = (tokio::time::Instant::now(), cpu_s(&[broker.id()])?);
        let all = stream::iter((0..).zip(streams).zip(logins)).map(async |((number, mut stream), login)| {
            for second in 0..options.seconds {
                sleep_until(began + Duration::from_secs(second) + Duration::from_secs(number) / DEVICES).await;
                exchange(&mut stream, &post("/telemetry", login), b"HTTP/1.1 202").await?;
            }
            Ok::<_, Failure>(stream)
        });
        let _open: Vec<_> = all.buffer_unordered(logins.len()).try_collect().await?;
        let seconds = began.elapsed().as_secs_f64();
        row(
            "10,000 devices that post once a second, posts/s",
            options.seconds as f64 * f64::from(DEVICES) / seconds,
            "goal",
            DEVICES.into(),
        );
        row("— cores of the broker", (cpu_s(&[broker.id()])? - before) / seconds, "goal", 2.0);
        Ok(())
    }))
}

fn reconnects(broker: &Broker, logins: &Logins, _: &Options) -> Result<(), Failure> {
    let (address, began, before) = (broker.port("device-mqtt"), Instant::now(), status_mb(&[broker.id()], "RssAnon")?);
    let all = stream::iter(logins).map(async |(user, password)| {
        let mut stream = TcpStream::connect(address).await?;
        exchange(&mut stream, &Connect { is_v3: true, ..Connect::user(user, password) }.encode(), &[0x20, 2, 0, 0])
            .await?;
        exchange(&mut stream, &packet(0x82, &[&[0, 1], &text("c///q/#"), &[1]]), &[0x90, 3, 0, 1, 1]).await?;
        Ok::<_, Failure>(stream)
    });
    let open: Vec<_> = block_on(all.buffer_unordered(100).try_collect())?;
    row("10,000 devices log in over MQTT and subscribe, s", began.elapsed().as_secs_f64(), "goal", 60.0);
    row(
        "— KiB for each idle connection",
        (status_mb(&[broker.id()], "RssAnon")? - before) * 1e6 / 1024.0 / open.len() as f64,
        "goal",
        8.0,
    );
    Ok(())
}

fn commands(broker: &Broker, logins: &Logins, _: &Options) -> Result<(), Failure> {
    let connect = |(user, password): &(String, String)| {
        Connect::user(user, password).to(broker.port("device-mqtt")).subscribed("c///q/#", 1)
    };
    let (mut devices, mut http, mut latency): (Vec<_>, _, _) =
        (logins[..100].iter().map(connect).collect(), Http::open(broker), Latency::default());
    for number in (0..devices.len()).cycle().take(2000) {
        let began = Instant::now();
        http.send("POST", &format!("/v1/commands/t/d{number}?command=stop"), &[], b"");
        devices[number].receive();
        latency.add(began.elapsed());
        http.receive();
    }
    row("a command from its post to the device, ms at p99", latency.quantile(0.99), "goal", 20.0);
    Ok(())
}

fn logins(broker: &Broker, _: &Logins, _: &Options) -> Result<(), Failure> {
    let address = broker.port("device-mqtt");
    let first_logins = |numbers: std::ops::Range<usize>| {
        let one = |number| {
            let began = Instant::now();
            while Connect::user(&format!("c{number}@t"), "chosen").try_to(address).is_err()
                && began.elapsed().as_secs() < 10
            {}
            began.elapsed().as_secs_f64() * 1000.0
        };
        median(&numbers.map(one).collect::<Vec<_>>())
    };
    let (quiet, mut guesses) = (first_logins(0..20), Vec::new());
    let disturbed = thread::scope(|scope| {
        let honest = scope.spawn(|| {
            thread::sleep(Duration::from_secs(3));
            first_logins(20..40)
        });
        while let (false, Some(mut guess)) = (honest.is_finished(), Mqtt::open(address)) {
            guess.send(&Connect::user(&format!("c{}@t", 40 + guesses.len() % 20), "wrong").encode());
            guesses.push(guess);
            thread::sleep(Duration::from_millis(10));
        }
        honest.join().unwrap_or(f64::NAN)
    });
    row("a first login with bcrypt beside 100 wrong passwords a second, ms", disturbed, "without them", quiet);
    // The queue of wrong passwords runs empty.
    thread::sleep(Duration::from_secs(4));
    // A response without a status is refused after the login, so nothing is stored.
    let (request, before) = (post("/command/res/201a", &("c0@t".into(), "chosen".into())), cpu_s(&[broker.id()])?);
    let all = stream::iter(0..50).map(async |_| {
        let mut stream = TcpStream::connect(broker.port("http")).await?;
        for _ in 0..1000 {
            exchange(&mut stream, &request, b"HTTP/1.1 400").await?;
        }
        Ok::<_, Failure>(())
    });
    block_on(all.buffer_unordered(50).try_collect::<()>())?;
    row(
        "a whole HTTP request with a cached login, CPU µs",
        (cpu_s(&[broker.id()])? - before) * 1e6 / 50_000.0,
        "goal for the login",
        50.0,
    );
    Ok(())
}
