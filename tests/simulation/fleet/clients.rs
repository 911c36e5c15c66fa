//! The applications and the device. Every record and every command is a number that no other has.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    Client, Isolation, Producer, ProducerConfig, ProducerRecord,
    admin::{NewTopic, OffsetSpec},
    queue::{Acknowledgement, Queue, ReceiveOptions, Settled},
    wire::devices::{ManageDevicesRequest, Parameter},
};
use tidemark_server::os::random::Random;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::sites::{DEVICE_PORT, name_of};
use crate::network::{address_of, connect};

pub const JOBS: &str = "jobs";

/// The numbers in a topic, by partition and offset.
pub type Log = BTreeMap<(i32, i64), u64>;

fn number(bytes: &[u8]) -> u64 {
    str::from_utf8(bytes).unwrap().parse().unwrap()
}

async fn partitions(client: &Client, topic: &str) -> i32 {
    client.admin().list_topics().await.unwrap().iter().find(|one| one.name == topic).map_or(0, |one| one.partitions)
}

/// Writes numbers into one partition, and creates the topic if necessary.
pub async fn write(client: Client, topic: &str, numbers: &[u64], random: Random) {
    if partitions(&client, topic).await == 0 {
        client
            .admin()
            .create_topics(&[NewTopic::new(topic).partitions(random.between(1, 2) as i32)], false)
            .await
            .unwrap();
    }
    let partition = random.below(partitions(&client, topic).await as u64) as i32;
    let producer = Producer::new(client, ProducerConfig::default());
    for batch in numbers.chunks(random.between(1, 3) as usize) {
        let sent = batch
            .iter()
            .map(|number| producer.send(ProducerRecord::new(topic).partition(partition).value(number.to_string())));
        futures_util::future::try_join_all(sent).await.unwrap();
    }
}

pub async fn read(client: &Client, topic: &str) -> Log {
    let mut log = Log::new();
    for partition in 0..partitions(client, topic).await {
        let bound = async |spec| client.list_offset(topic, partition, spec).await.unwrap().offset.unwrap();
        let (mut offset, end) = (bound(OffsetSpec::Earliest).await, bound(OffsetSpec::Latest).await);
        while offset < end {
            let fetched =
                client.fetch_existing(topic, partition, offset, 1 << 20, Isolation::ReadCommitted).await.unwrap();
            log.extend(
                fetched.records().map(Result::unwrap).map(|one| ((partition, one.offset), number(&one.value.unwrap()))),
            );
            offset = fetched.next_offset;
        }
    }
    log
}

/// Deletes all records, as retention would, and returns them.
pub async fn expire(client: Client, topic: &str) -> Log {
    let log = read(&client, topic).await;
    for partition in 0..partitions(&client, topic).await {
        client.admin().delete_records(&[(topic, partition, -1)]).await.pop().unwrap().2.unwrap();
    }
    log
}

/// Takes jobs as a consumer group does. Returns each with whether it is finished.
pub async fn consume(client: Client, count: usize) -> Vec<(u64, bool)> {
    let (jobs, admin, mut taken) = (read(&client, JOBS).await, client.admin(), Vec::new());
    let committed = admin.group_offsets("group").await.unwrap();
    let is_next = |((partition, offset), _): &((i32, i64), u64)| {
        committed.iter().all(|one| one.partition != *partition || one.offset <= *offset)
    };
    for ((partition, offset), job) in jobs.into_iter().filter(is_next).take(count) {
        admin.set_group_offsets("group", &[(JOBS, partition, offset + 1)]).await.unwrap().pop().unwrap().2.unwrap();
        taken.push((job, true));
    }
    taken
}

/// Takes jobs from the queue, and gives the first `declined` back.
pub async fn dequeue(client: Client, count: usize, declined: usize) -> Vec<(u64, bool)> {
    if partitions(&client, JOBS).await == 0 {
        return Vec::new();
    }
    let (queue, mut taken) = (Queue::new(client, "queue", JOBS), Vec::new());
    let Ok(received) = queue.receive(&ReceiveOptions { records_max: count, ..ReceiveOptions::default() }).await else {
        return taken;
    };
    for (receipt, job) in received {
        let is_finished = taken.len() >= declined
            && queue
                .settle(&[receipt], Acknowledgement::Accept, None)
                .await
                .iter()
                .all(|one| matches!(one, Ok(Settled::Done(_))));
        if !is_finished {
            queue.give_back(&[receipt]).await;
        }
        taken.push((number(&job.record.value.unwrap()), is_finished));
    }
    taken
}

async fn manage(client: &Client, line: &str, parameters: &[(&str, &str)], body: String) {
    let [method, resource, tenant, device] =
        std::array::from_fn(|place| line.split(' ').nth(place).unwrap_or_default().to_owned());
    let parameters = parameters
        .iter()
        .chain(&[("content-type", "application/json")])
        .map(|(name, value)| Parameter::new(name, value))
        .collect();
    let request = ManageDevicesRequest { method, resource, tenant, device, parameters, body: body.into() };
    let response = client.admin().manage_devices(&request, Duration::from_secs(30)).await.unwrap();
    assert!(response.status < 300, "{line}: {response:?}");
}

/// Sends a command to the device at an edge, which is registered first if necessary. Returns false if the site has no edge.
pub async fn command(client: Client, edge: i32, number: u64) -> bool {
    if partitions(&client, &format!("{}.__mirror_state", name_of(edge))).await == 0 {
        return false;
    } else if partitions(&client, "hono.command.acme").await == 0 {
        manage(&client, "POST tenants acme", &[("edge", &name_of(edge))], "{}".into()).await;
        manage(&client, "POST devices acme pump", &[], "{}".into()).await;
        // This is the digest of "secret".
        let secret = r#"{"hash-function":"sha-256","pwd-hash":"K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol/pe/Unols="}"#;
        manage(
            &client,
            "PUT credentials acme pump",
            &[],
            format!(r#"[{{"type":"hashed-password","auth-id":"pump","secrets":[{secret}]}}]"#),
        )
        .await;
    }
    manage(&client, "POST commands acme pump", &[("command", "dose"), ("ttl", "36000000")], number.to_string()).await;
    true
}

/// Fetches commands as the device.
pub async fn fetch_commands(edge: i32, count: usize) -> Vec<(u64, bool)> {
    const REQUEST: &str = "GET /command?wait=3 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic cHVtcEBhY21lOnNlY3JldA==\r\nConnection: close\r\n\r\n";
    let mut taken = Vec::new();
    while taken.len() < count
        && let Ok(mut stream) = connect(address_of(edge, DEVICE_PORT)).await
    {
        let mut response = String::new();
        let _ =
            async { stream.write_all(REQUEST.as_bytes()).await.and(stream.read_to_string(&mut response).await) }.await;
        let Some((_, body)) = response.split_once("\r\n\r\n").filter(|_| response.starts_with("HTTP/1.1 200")) else {
            break;
        };
        taken.push((number(body.as_bytes()), true));
        // The broker stores the confirmation after the response.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    taken
}
