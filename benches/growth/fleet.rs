//! Jobs of one device beside the records, sessions and registrations of many others.

use harness::mqtt::{Connect, Message, Mqtt, QOS1, RETAIN};
use tidemark_client::{Producer, ProducerConfig, ProducerRecord};

use crate::{Site, rig::Failure};

/// Writes records with 10,000 keys and values of 100 bytes, and in their middle one with the key `cmd/own/stop`.
fn fill(site: &Site, count: usize) -> Result<(), Failure> {
    site.runtime.block_on(async {
        let (producer, mut deliveries) = (Producer::new(site.client.clone(), ProducerConfig::default()), Vec::new());
        for number in 0..=count {
            let key =
                if number == count / 2 { "cmd/own/stop".to_owned() } else { format!("tele/{}/t", number % 10_000) };
            let record = ProducerRecord::new("mqtt").key(key).value(format!(r#"{{"text":"{number:089}"}}"#));
            deliveries.push(producer.queue(record).await?);
        }
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(())
    })
}

pub fn download_key(site: &Site, count: usize) -> Result<f64, Failure> {
    let download = |_| match site.call("GET", "/v1/streams/mqtt/records.csv?where=key%3D'cmd/own/stop'")? {
        table if table.lines().count() == 2 => Ok(()),
        table => Err(Failure::from(format!("the table is {table:.200}"))),
    };
    fill(site, count)?;
    download(0)?;
    site.measure(1, download)
}

fn session(site: &Site, number: usize) -> Mqtt {
    Connect::persistent(&format!("s{number}")).to(site.broker.port("mqtt"))
}

/// Only the first return counts, so no round profits from another.
pub fn return_session(site: &Site, count: usize) -> Result<f64, Failure> {
    let mut rounds = Vec::new();
    Connect::default().to(site.broker.port("mqtt")).publish("first", "");
    for round in 0..site.options.rounds.min(3) {
        session(site, round).subscribed("cmd/own/#", 1).disconnect();
        fill(site, count)?;
        let mut returned = None;
        site.settle()?;
        rounds.push(site.time(|| {
            returned.insert(session(site, round)).receive();
            Ok(())
        })?);
    }
    Ok(crate::rig::median(&rounds))
}

pub fn visit(site: &Site, count: usize) -> Result<f64, Failure> {
    let visit = |number| session(site, number).subscribed(&format!("cmd/{number}/#"), 1).disconnect();
    std::thread::scope(|scope| {
        (0..20).for_each(|first| drop(scope.spawn(move || (first..count).step_by(20).for_each(visit))))
    });
    site.measure(1, |number| {
        visit(number);
        Ok(())
    })
}

pub fn retain(site: &Site, count: usize) -> Result<f64, Failure> {
    let mut writer = Connect::default().to(site.broker.port("mqtt"));
    (0..count).for_each(|number| writer.send(&Message::new(RETAIN, &format!("state/{number}/on"), "1").encode(false)));
    writer.publish("last", "");
    site.measure(5, |number| {
        writer.try_publish(&Message::new(QOS1 | RETAIN, &format!("state/{number}/on"), "0"));
        Connect::default().to(site.broker.port("mqtt")).subscribed(&format!("state/{number}/+"), 1).receive();
        Ok(())
    })
}

pub fn add_device(site: &Site, count: usize) -> Result<f64, Failure> {
    let csv = (0..count).fold("id\n".to_owned(), |rows, number| rows + &format!("d{number}\n"));
    site.options.import_devices(&site.broker, "t", &csv)?;
    site.measure(1, |number| {
        site.call("GET", "/v1/devices/t")?;
        ["POST", "GET"].iter().try_for_each(|method| site.call(method, &format!("/v1/devices/t/new{number}")).map(drop))
    })
}
