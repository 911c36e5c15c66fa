//! Mutual TLS between brokers, the switch to it by rolling restart, and the listeners of a cluster.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use harness::{eventually, free_address, http::Http, rig::Network, wait::TIMEOUT};
use rustix::process::Signal;
use rustls::version::{TLS12, TLS13};
use tidemark_server::os::checksum::crc32c;
use uuid::Uuid;

use super::{
    authority::Authority,
    client::Client,
    server::{Directory, Server},
};

const STORES: &str =
    "listener.name.raft.ssl.keystore.location=peer.pem\nlistener.name.raft.ssl.truststore.location=peer-ca.pem";
const LISTENER_NOT_FOUND: i16 = 72;
const CLUSTER: &str = "dGlkZW1hcmstY2x1c3RlcQ";
const OTHER_CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAABw";

fn peer_name(id: usize, cluster_id: &str) -> String {
    let cluster = Uuid::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(cluster_id).unwrap()).unwrap();
    format!("node-{id}.{}.tidemark.internal", cluster.simple())
}

fn certify(dir: &Directory, brokers: &Authority, id: usize, cluster_id: &str) {
    dir.write("peer.pem", brokers.issue(&peer_name(id, cluster_id)));
    dir.write("peer-ca.pem", &brokers.pem);
}

fn cluster_id(server: &Server) -> String {
    server.connect("kafka").metadata().unwrap().cluster_id.unwrap().to_string()
}

/// Sends the first message of broker 2 to broker 1, for calls or for a tunnel, and returns whether it is accepted.
fn is_admitted(mut client: Client, is_tunnel: bool) -> bool {
    let fields = if is_tunnel { vec![0x80, 0, 0, 0, 2] } else { [&[0, 0, 0, 0, 2, 0, 0, 0, 1][..], &[5; 32]].concat() };
    let mut message =
        [b"TMRK\x01\x04\0", &[(fields.len() + CLUSTER.len()) as u8][..], &fields, CLUSTER.as_bytes()].concat();
    message.extend(crc32c(&message).to_be_bytes());
    client.write(&message);
    client.read(9).is_some_and(|response| response[8] == 0)
}

#[test]
fn the_port_for_brokers_admits_only_the_broker_that_the_certificate_names() {
    let (dir, brokers, port) = (Directory::new(), Authority::new("brokers"), free_address());
    certify(&dir, &brokers, 1, CLUSTER);
    let server = dir.start(&[STORES, &format!("controller.quorum.voters=1@{port}")]);
    assert_eq!(cluster_id(&server), CLUSTER);
    let connect =
        |keystore: Option<&str>, version| Client::tls_with(port, &peer_name(1, CLUSTER), &brokers, keystore, version);
    let valid = brokers.issue(&peer_name(2, CLUSTER));
    for is_tunnel in [false, true] {
        assert!(is_admitted(connect(Some(&valid), &TLS13), is_tunnel));
        for (defect, client) in [
            ("plain text", Client::plain(port)),
            ("no certificate", connect(None, &TLS13)),
            ("TLS 1.2", connect(Some(&valid), &TLS12)),
            ("the clients' authority", connect(Some(&dir.authority.issue(&peer_name(2, CLUSTER))), &TLS13)),
            ("another broker", connect(Some(&brokers.issue(&peer_name(3, CLUSTER))), &TLS13)),
            ("another cluster", connect(Some(&brokers.issue(&peer_name(2, OTHER_CLUSTER))), &TLS13)),
        ] {
            assert!(!is_admitted(client, is_tunnel), "{defect}");
        }
    }
    server.await_log(&["login failed", "another broker or cluster"]);
    certify(&dir, &brokers, 3, CLUSTER);
    server.await_log(&["cannot reload", "does not have the name node-1."]);
}

#[test]
fn a_broker_refuses_to_start_with_the_certificate_of_another_broker_or_cluster() {
    let (dir, brokers, port) = (Directory::new(), Authority::new("brokers"), free_address());
    certify(&dir, &brokers, 1, CLUSTER);
    assert_eq!(cluster_id(&dir.start(&[STORES])), CLUSTER, "a single broker takes the id, too");
    for (id, cluster, reason) in
        [(2, CLUSTER, "for broker 2, but node.id is 1"), (1, OTHER_CLUSTER, "cert init --bootstrap")]
    {
        certify(&dir, &brokers, id, cluster);
        let output = dir.refusal(&[STORES, &format!("controller.quorum.voters=1@{port}")]);
        assert!(output.contains(reason), "{output}");
    }
}

/// Waits until every broker reports all replicas of the four partitions as in sync.
fn await_in_sync(servers: &[Server]) {
    for server in servers {
        eventually("all replicas are in sync", TIMEOUT, || {
            let topics = server.connect("kafka").metadata()?.topics;
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            (partitions
                .filter(|partition| {
                    partition.error_code == 0 && partition.isr_nodes.len() == partition.replica_nodes.len()
                })
                .count()
                == 4)
                .then_some(())
        });
    }
}

/// Writes a record through a broker's HTTP bridge and returns its offset.
fn append(server: &Server, topic: &str, partition: usize) -> u64 {
    eventually("the record is written", TIMEOUT, || {
        let mut http = Http::connect(server.address("http"));
        http.send(
            "POST",
            &format!("/v1/streams/{topic}/records?partition={partition}"),
            &[("Content-Type", "application/json")],
            b"{}",
        );
        let response = http.receive();
        assert!(response.status < 300 || response.status >= 500, "{}", response.json());
        response.json()["offset"].as_u64()
    })
}

#[test]
fn a_running_cluster_gains_a_tls_listener_and_switches_to_mutual_tls() {
    let (dirs, ports) = ([(); 3].map(|()| Directory::new()), [(); 9].map(|()| free_address()));
    let start = |index: usize, mode: &str| {
        let tls_listener = if mode == "off" { String::new() } else { format!(",SSL://{}", ports[6 + index]) };
        dirs[index].start(&[
            &format!("node.id={}", index + 1),
            &format!("controller.quorum.voters=1@{},2@{},3@{}", ports[0], ports[1], ports[2]),
            &format!("listeners=PLAINTEXT://{}{tls_listener}", ports[3 + index]),
            &format!("tidemark.raft.tls={mode}"),
            "tidemark.http.listener=http://127.0.0.1:0",
            STORES,
        ])
    };
    let mut servers = [0, 1, 2].map(|index| start(index, "off"));
    eventually("all brokers are up", TIMEOUT, || {
        (servers[0].connect("kafka").metadata()?.brokers.len() == 3).then_some(())
    });
    for topic in ["replicated --partitions 1 --replication-factor 3", "spread --partitions 3 --replication-factor 1"] {
        let line = format!("topic create {topic} --bootstrap {}", ports[3]);
        crate::program::without_broker(&line.split(' ').collect::<Vec<_>>()).success();
    }
    await_in_sync(&servers);
    let (brokers, cluster_id) = (Authority::new("brokers"), cluster_id(&servers[0]));
    (0..3).for_each(|index| certify(&dirs[index], &brokers, index + 1, &cluster_id));

    let mut last_offset = append(&servers[0], "replicated", 0);
    for (step, mode) in ["accept", "accept", "accept", "required", "required", "required"].into_iter().enumerate() {
        let index = step % 3;
        servers[index].process.signal(Signal::TERM);
        assert!(servers[index].process.wait(TIMEOUT).success());
        // With one broker down, the write needs a connection between the two others, whose modes may differ.
        let offset = append(&servers[(index + 1) % 3], "replicated", 0);
        assert!(offset > last_offset);
        last_offset = offset;
        servers[index] = start(index, mode);
        await_in_sync(&servers);

        let expected: Vec<i32> = ports[6..].iter().take(step + 1).map(|address| address.port().into()).collect();
        eventually("only brokers with the TLS listener are advertised on it", TIMEOUT, || {
            let metadata = Client::tls(ports[6], &dirs[0].authority, None).metadata()?;
            let spread = metadata.topics.iter().find(|topic| topic.partitions.len() == 3)?;
            let unreachable =
                spread.partitions.iter().filter(|partition| partition.error_code == LISTENER_NOT_FOUND).count();
            let advertised: Vec<i32> = metadata.brokers.iter().map(|broker| broker.port).collect();
            (advertised == expected && unreachable == 3 - expected.len()).then_some(())
        });
    }
    for partition in 0..3 {
        assert_eq!(append(&servers[0], "spread", partition), 0, "the bridge reaches the other brokers through tunnels");
    }
}

#[test]
fn a_third_broker_forwards_the_tls_of_a_cut_link() {
    let network = Network::start();
    let fronts = [0, 1, 2].map(|index| network.front(index));
    let voters = format!("controller.quorum.voters={}", harness::voters(fronts.iter().map(|front| front.address())));
    let brokers = Authority::new("brokers");
    let dirs = [(); 3].map(|()| Directory::new());
    let servers = [0, 1, 2].map(|index| {
        let port = free_address();
        fronts[index].set_target(port);
        certify(&dirs[index], &brokers, index + 1, CLUSTER);
        let own = format!(
            "node.id={}\ntidemark.raft.listener={port}\ntidemark.raft.advertised={}",
            index + 1,
            fronts[index].address()
        );
        let server = dirs[index].start(&[STORES, &voters, &own, "tidemark.http.listener=http://127.0.0.1:0"]);
        network.set_process(index, server.process.id());
        server
    });
    harness::until("all brokers are up", || {
        servers[0].connect("kafka").metadata().is_some_and(|all| all.brokers.len() == 3)
    });
    let run = |line: &str| {
        let line = format!("{line} --bootstrap {}", servers[0].address("kafka"));
        crate::program::without_broker(&Vec::from_iter(line.split(' ')))
    };
    network.cut(0, 1);
    harness::until("the link is named", || run("cluster status --check").out.contains("brokers 1 and 2 is cut"));
    run("topic create spread --partitions 4 --replication-factor 1").success();
    await_in_sync(&servers);
    for (offset, server) in (0..).zip(&servers) {
        assert_eq!([0, 1, 2].map(|partition| append(server, "spread", partition)), [offset; 3]);
    }
}
