//! Sessions that move between three brokers, which lose their power in turn.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    thread,
};

use harness::{eventually, mqtt::*, rig::Random, until, wait::TIMEOUT};
use rustix::process::Signal;
use tidemark_system::Mutex;

use super::setup::*;
use crate::brokers::ThreeBrokers;

/// One kind of port of each broker, which changes with a restart.
pub struct Ports(&'static str, Mutex<[SocketAddr; 3]>);

impl Ports {
    pub fn of(three: &ThreeBrokers, name: &'static str) -> Self {
        Self(name, Mutex::new([1, 2, 3].map(|id| three.broker(id).port(name))))
    }

    pub fn connect(&self, connect: Connect<'_>, random: &Random) -> Mqtt {
        let any = || self.1.lock()[random.below(3) as usize];
        eventually("a broker accepts the client", TIMEOUT, || connect.try_to(any()).ok())
    }

    pub fn cut_power(&self, three: &mut ThreeBrokers, id: usize) {
        // Another test could get the old port.
        self.1.lock()[id - 1] = three.broker(id % 3 + 1).port(self.0);
        three.kill(id);
        three.start_again(&[id]);
        self.1.lock()[id - 1] = three.broker(id).port(self.0);
    }
}

#[test]
fn sessions_retained_messages_and_wills_belong_to_the_whole_cluster() {
    let mut three = three();
    retain(&mut client(three.broker(1)), "state", "kept");
    assert_eq!(crate::program::parsed(&crate::program::cli(three.broker(1), "topic describe mqtt --json").success())["partitions"][0]["replicas"].as_array().map(Vec::len), Some(3));
    let mut first = resume(three.broker(2), "s").subscribed("#", 1);
    assert_eq!(first.peek().payload, "kept");
    let mut second = resume(three.broker(3), "s");
    assert_eq!((first.end(), second.has_session), (Some(0x8E), true));
    second.gets("kept");

    let ports = [1, 2, 3].map(|id| three.broker(id).port("mqtt"));
    for _ in 0..5 {
        let racing = ports.map(|port| thread::spawn(move || Connect::persistent("twin").try_to(port)));
        let mut twins: Vec<_> = racing.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
        let owners = twins.iter_mut().filter_map(|twin| twin.try_subscribe("none", 0)).count();
        assert_eq!(owners, 1, "only one connection can store its subscription");
    }
    let _lost = Connect { id: "lost", will: Some(("gone", 0)), ..Connect::default() }.to(ports[0]);
    three.kill(1);
    second.gets("lost");
    client(three.broker(2)).publish("gone", "only-once");
    second.gets("only-once");
}

#[test]
fn a_broker_that_wakes_takes_no_session_that_it_cannot_keep() {
    let three = three();
    let (frozen, healthy) = (three.broker(1), three.broker(2));
    drop(resume(healthy, "moved"));
    frozen.signal(Signal::STOP);
    let [mut given_up, mut waiting] = [(); 2].map(|()| Mqtt::open(frozen.port("mqtt")).unwrap());
    given_up.send(&Connect::persistent("moved").encode());
    let mut moved = resume(healthy, "moved").subscribed("a", 1);
    three.await_fence(1);
    waiting.send(&Connect::persistent("waiting").encode());
    frozen.signal(Signal::CONT);
    let accepted = waiting.read().filter(|(_, body)| body[1] == 0).map(|_| waiting);
    let again = || {
        eventually("the broker accepts", TIMEOUT, || Connect::persistent("waiting").try_to(frozen.port("mqtt")).ok())
    };
    let mut returned = accepted.unwrap_or_else(again).subscribed("a", 1);
    until("the cluster is whole", || crate::program::cli(healthy, "cluster status --check").code == Some(0));
    client(healthy).publish("a", "once");
    moved.gets("once");
    returned.gets("once");
    drop(given_up);
}

#[test]
fn a_login_that_was_left_during_a_freeze_deletes_no_session_and_publishes_no_will() {
    let three = three();
    let (frozen, healthy) = (three.broker(1), three.broker(2));
    let mut reader = client(healthy).subscribed("gone", 1);
    frozen.signal(Signal::STOP);
    let leave = |packets: &[Vec<u8>]| Mqtt::open(frozen.port("mqtt")).unwrap().send(&packets.concat());
    let with_will = |id| Connect { id, will: Some(("gone", 0)), ..Connect::default() }.encode();
    leave(&[with_will("sleeper")]);
    leave(&[with_will("sleeper"), packet(0xE0, &[])]);
    leave(&[with_will("hasty"), Message::new(0, "b", "sent").encode(false)]);
    resume(healthy, "sleeper").subscribed("a", 1).disconnect();
    client(healthy).publish("a", "waits");
    three.await_fence(1);
    frozen.signal(Signal::CONT);
    until("the cluster is whole", || crate::program::cli(healthy, "cluster status --check").code == Some(0));
    resume(healthy, "sleeper").gets("waits");
    client(healthy).publish("gone", "last");
    reader.gets("last");
}

#[test]
fn a_client_that_reads_nothing_takes_its_session_and_delivers_its_message() {
    let three = three();
    let mut reader = client(three.broker(3)).subscribed("a", 1);
    let _forgotten = resume(three.broker(1), "sensor");
    let packets =
        [Connect::persistent("sensor").encode(), Message::new(0, "a", "sent").encode(false), packet(0xE0, &[])];
    Mqtt::open(three.broker(2).port("mqtt")).unwrap().send(&packets.concat());
    reader.gets("sent");
}

const COUNT: usize = 400;

/// Publishes as the specification demands, and often moves to another broker in the middle of an exchange.
fn publish_all(ports: &Ports, random: &Random) {
    let connect = || ports.connect(Connect::persistent("p"), random);
    let mut client = connect();
    for number in 0..COUNT {
        let mut message = Message::new(QOS2, "a", &number.to_string());
        for answer in [PUBREC, PUBCOMP] {
            loop {
                if answer == PUBREC {
                    client.send(&message.encode(false))
                } else {
                    client.ack(PUBREL, 1)
                }
                if !random.one_in(20) && client.read().is_some_and(|(first, _)| first == answer) {
                    break;
                }
                message.flags |= DUP;
                client = connect();
            }
        }
    }
}

#[test]
fn qos_2_delivers_each_message_once_and_in_order_through_takeovers_and_power_cuts() {
    let mut three = three();
    let (ports, received, mut client) =
        (Ports::of(&three, "mqtt"), AtomicUsize::new(0), resume(three.broker(1), "s").subscribed("a", 2));
    thread::scope(|scope| {
        scope.spawn(|| publish_all(&ports, &Random::seeded(1)));
        scope.spawn(|| {
            let (random, mut unreleased) = (Random::seeded(2), BTreeSet::new());
            while received.load(SeqCst) < COUNT {
                match client
                    .read()
                    .filter(|_| !random.one_in(40))
                    .map(|packet| Message::decode(&packet, false).ok_or(packet))
                {
                    Some(Ok(Message { id, payload, .. })) => {
                        assert!(
                            !unreleased.insert(id) || payload == received.fetch_add(1, SeqCst).to_string(),
                            "{payload} is out of place"
                        );
                        client.ack(PUBREC, id);
                    }
                    Some(Err((PUBREL, body))) => {
                        let id = u16::from_be_bytes([body[0], body[1]]);
                        unreleased.remove(&id);
                        client.ack(PUBCOMP, id);
                    }
                    _ => client = ports.connect(Connect::persistent("s"), &random),
                }
            }
        });
        for id in 1..=3 {
            (0..id * COUNT / 4).for_each(|number| until("a message arrives", || received.load(SeqCst) > number));
            ports.cut_power(&mut three, id);
        }
    });
    until("the log has each message once", || records(three.broker(1), "mqtt").len() == COUNT);
}
