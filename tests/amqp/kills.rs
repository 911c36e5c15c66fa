//! Transactions move messages from queue to queue while brokers and clients are killed.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use harness::{block_on, eventually};
use tidemark_system::{Mutex, Random};
use tokio::time::{sleep, timeout};

use super::setup::*;

/// Moves messages until the queue is empty, the broker fails, or the client dies in a commit.
async fn work(port: SocketAddr, random: &Random, moved: &AtomicUsize) -> Result {
    let mut client = log_in(port, "", "").await?;
    let (from, to) = (client.receiver("from", 0).await?, client.sender("to").await?);
    while let deliveries @ [_, ..] = &client.drain(from, random.between(1, 200) as u32).await?[..] {
        client.begin_move(deliveries, to).await?;
        let patience = if random.one_in(12) { Duration::from_millis(random.below(20)) } else { client.patience };
        moved.fetch_add(deliveries.len(), Relaxed);
        timeout(patience, client.discharge(random.one_in(20))).await.map_err(|_| "the client is killed")??;
    }
    Ok(())
}

fn move_under_kills(count: usize, kills: usize) {
    let (mut cluster, random) = (three(), Random::seeded(1));
    for line in [
        "topic create from -p 3 --replication-factor 3",
        "topic create to -p 2 --replication-factor 3",
        "queue set from --max-attempts 10",
    ] {
        cli(cluster.broker(1), line).success();
    }
    block_on(async {
        connect(cluster.broker(1)).await.send_all("from", (0..count).map(|number| text(&number.to_string()))).await
    })
    .unwrap();
    let (ports, moved, is_done) =
        (Mutex::new([1, 2, 3].map(|id| cluster.broker(id).port("amqp"))), AtomicUsize::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let worker = async |place: usize| {
            while !is_done.load(Relaxed) {
                let port = ports.lock()[place % 3];
                let _ = work(port, &random, &moved).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        scope.spawn(move || block_on(futures_util::future::join_all((0..4).map(&worker))));
        let faults = scope.spawn(|| {
            for round in 1..=kills {
                eventually("the messages move", Duration::from_secs(180), || {
                    (moved.load(Relaxed) >= count * round / (kills + 2)).then_some(())
                });
                cluster.kill(round % 3 + 1);
                cluster.start_again(&[round % 3 + 1]);
                ports.lock()[round % 3] = cluster.broker(round % 3 + 1).port("amqp");
            }
            eventually("the queue is empty", Duration::from_secs(300), || {
                std::thread::sleep(Duration::from_millis(500));
                (counts(cluster.broker(1), "from", ["accepted"]) == [count as i64]).then_some(())
            });
        });
        let result = faults.join();
        is_done.store(true, Relaxed);
        result.unwrap();
    });
    let read = || {
        cli(cluster.broker(1), "consume to --read-committed").out.lines().map(|line| line.parse().unwrap()).collect()
    };
    let mut arrived = eventually("all have arrived", Duration::from_secs(60), || {
        Some(read()).filter(|all: &Vec<usize>| all.len() >= count)
    });
    arrived.sort_unstable();
    assert!(arrived.iter().copied().eq(0..count), "{} have arrived, and some twice", arrived.len());
}

#[test]
#[ignore = "it takes minutes, so the stage amqp runs it"]
fn a_hundred_thousand_messages_move_exactly_once() {
    move_under_kills(100_000, 6);
}

#[tokio::test]
async fn a_commit_survives_a_power_cut_and_fails_without_its_locks() -> Result {
    let broker = start();
    let mut client = listen(&broker, "from", 0).await;
    client.send_all("from", ["a", "b", "c"].map(text)).await?;
    let to = client.sender("to").await?;
    for is_reset in [true, false] {
        let deliveries = client.drain(0, 2).await?;
        client.begin_move(&deliveries, to).await?;
        if is_reset {
            cli(&broker, "group reset from --to earliest --yes").success();
            assert_fails(client.discharge(false).await, "rolled back");
        }
    }
    client.discharge(false).await?;
    let broker = crate::mqtt::setup::power_cut(broker);
    assert_eq!(connect(&broker).await.replay("to").await?, ["a", "b"]);
    assert_eq!(bodies(&listen(&broker, "from", 0).await.drain(0, 9).await?), ["c"]);
    Ok(())
}

/// At least two of the three leaders are not the queue's coordinator.
#[tokio::test]
async fn prefetched_messages_stay_locked_and_commit_with_each_new_leader() -> Result {
    let cluster = three();
    let mut client = listen(cluster.broker(1), "from", 0).await;
    client.send_all("from", ["a", "b", "c"].map(text)).await?;
    let (to, prefetched) = (client.sender("to").await?, client.drain(0, 9).await?);
    for (place, leader) in [1, 2, 3].into_iter().enumerate() {
        harness::until("the new leader has the locks", || {
            cli(
                cluster.broker(1),
                &format!("partition move from 0 --to {leader},{},{}", leader % 3 + 1, (leader + 1) % 3 + 1),
            );
            cli(cluster.broker(1), "partition elect from 0");
            cluster.leader("from") == leader && counts(cluster.broker(1), "from", ["in_progress"]) == [3 - place as i64]
        });
        client.begin_move(&prefetched[place..=place], to).await?;
        client.discharge(false).await?;
    }
    assert!(client.drain(0, 9).await?.is_empty());
    assert_eq!(client.replay("to").await?, ["a", "b", "c"]);
    Ok(())
}

#[tokio::test]
async fn the_crash_of_a_leader_repeats_no_prefetched_message() -> Result {
    let (mut cluster, mut clients) = (three(), Vec::new());
    for queue in ["a", "b", "c", "d", "e", "f"] {
        let mut client = listen(cluster.broker(2), queue, 0).await;
        harness::until("broker 1 leads", || {
            cli(cluster.broker(2), &format!("partition move {queue} 0 --to 1,2,3"));
            cli(cluster.broker(2), &format!("partition elect {queue} 0"));
            cluster.leader(queue) == 1
        });
        client.send_all(queue, [text("before")]).await?;
        client.flow(0, 9, false).await;
        client.receive().await?;
        clients.push((queue, client));
    }
    cluster.kill(1);
    for (queue, mut client) in clients {
        client.send_all(queue, [text("after")]).await?;
        assert_eq!(bodies(&[client.receive().await?]), ["after"]);
    }
    Ok(())
}
