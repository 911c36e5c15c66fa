//! What a stolen edge can ask of its core, and a core of an edge that exposes nothing.

use std::{net::SocketAddr, sync::Arc};

use harness::{
    Broker, Connection,
    requests::{alter_request, fetch, produce as produce_batch},
    topics::batch,
};
use kafka_protocol::messages::{AlterConfigsRequest, DeleteRecordsRequest};
use serde_json::json;
use tidemark_client::{
    Client, Compression,
    admin::NewTopic,
    wire::{
        continuation::{BREAK, ContinueCopyRequest, RESUME},
        mirror::{CLAIM, MirrorAppendRequest, PROMOTE, PROMOTED, RECREATE, REVERSE, REVERSED, STOP},
    },
};
use tidemark_link::{Operator, Token, Visitor};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};

use super::sites::{join, *};
use crate::{
    program::cli,
    security::{
        api_cases::{
            case::{Denial, add, build, error_codes, text},
            scenario,
        },
        permissions::{alter_mirror, own_cases},
    },
};

/// An edge's link, with a local port whose connections reach the core's broker as that edge.
struct Thief {
    runtime: Runtime,
    link: Arc<Visitor>,
    address: SocketAddr,
}

impl Thief {
    fn join(core: &Broker, name: &str) -> Self {
        let (runtime, token) = (Runtime::new().unwrap(), Token::parse(&invite(core, name)).unwrap());
        let wire = Box::new(runtime.block_on(TcpStream::connect(&token.addresses[0])).unwrap());
        wire.set_nodelay(true).unwrap();
        let link = Arc::new(runtime.block_on(Visitor::join(wire, &token, 1)).unwrap());
        let (port, own) = (runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap(), link.clone());
        let address = port.local_addr().unwrap();
        runtime.spawn(async move {
            while let Ok((mut client, _)) = port.accept().await {
                let mut stream = own.open(&json!({ "Kafka": "" })).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut stream).await });
            }
        });
        Self { runtime, link, address }
    }
}

/// `security::permissions` checks that the cases cover every row of the dispatch table.
#[test]
fn every_api_refuses_an_edge_the_things_of_another_edge() {
    const SECURITY_DISABLED: i16 = 54;
    // The first two settings turn on an authorizer that allows everything.
    for settings in [scenario::SETTINGS, &scenario::SETTINGS[2..]] {
        let core = settings
            .iter()
            .fold(core("--set super.users=User:othe"), |options, (key, value)| options.set(key, value))
            .start();
        invite(&core, "other");
        let topic_id = scenario::create_resources(&mut core.connect());
        let cases: Vec<_> = own_cases(&mut core.connect()).into_iter().chain(scenario::kafka_cases(topic_id)).collect();
        let state = || {
            ["topic list", "consume other.orders", "group list", "quota list", "user list", "route list"]
                .map(|line| cli(&core, line).success())
        };
        let thief = Thief::join(&core, "othe");
        let (before, mut connection, mut wrong) = (state(), Connection::open(thief.address), Vec::new());
        for case in &cases {
            for version in case.versions.clone() {
                let response = case.send(&mut connection, version);
                let is_denied =
                    error_codes(&response).iter().any(|code| [29, 30, 31, 53, SECURITY_DISABLED].contains(code));
                let hides = case
                    .needs
                    .iter()
                    .any(|need| matches!(need.denial, Denial::Hidden(name) if !response.contains(name)));
                // An edge gets a producer id for its state topic, but no transactional id.
                let is_open = case.needs.iter().all(|need| case.api == "InitProducerId" && need.resource.0 != 5);
                if !(is_denied || hides || is_open && !response.contains("other")) {
                    wrong.push(format!("{} v{version}: {response}", case.api));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        assert_eq!(state(), before);

        for header in [
            json!({ "Kafka": core.kafka().to_string().replace("127.0.0.1", "localhost") }),
            json!({ "Describe": null }),
            json!({ "Change": { "Revoke": "other" } }),
            json!({ "Probe": ["other", null] }),
            json!({ "Upward": { "service": "core/erp" } }),
            json!({ "Service": { "service": "other/kafka", "caller": { "principal": "Broker:internal", "address": "::1" } } }),
        ] {
            assert!(thief.runtime.block_on(thief.link.open(&header)).is_err(), "{header}");
        }
        assert_eq!(status(&core, "other")["state"], "invited");
    }
}

fn append(edge: &mut Connection, topic_id: uuid::Uuid, mirror_epoch: i32) -> i16 {
    let request = build(|request: &mut MirrorAppendRequest| {
        let partition = add(&mut request.partitions);
        (partition.topic_id, partition.mirror_epoch) = (topic_id, mirror_epoch);
        partition.records = batch(Compression::None, [(harness::now_ms(), "1")]);
    });
    edge.ask(&request, 0).partitions[0].error_code
}

#[test]
fn a_stolen_edge_cannot_erase_its_history_or_touch_a_promoted_topic() {
    let core = core("").start();
    let (thief, _other) = (Thief::join(&core, "a"), Thief::join(&core, "b"));
    let (edge, mut claim) = (&mut Connection::open(thief.address), alter_mirror("a.t", CLAIM));
    for (name, value) in [("retention.ms", "1"), ("tidemark.storage", "volatile"), ("segment.ms", "1")] {
        let config = add(&mut claim.topics[0].configs);
        (config.name, config.value) = (name.into(), value.into());
    }
    let id = edge.ask(&claim, 0).topics[0].topic_id;
    assert_eq!(append(edge, id, 1), 0);
    let described = || cli(&core, "topic describe a.t").success();
    let before = described();
    assert!(!before.contains("retention") && !before.contains("volatile") && !before.contains("segment"), "{before}");

    let step = |edge: &mut Connection, topic, action, epoch, source_id| {
        let mut request = alter_mirror(topic, action);
        (request.topics[0].mirror_epoch, request.topics[0].source_topic_id) = (epoch, uuid::Uuid::from_u128(source_id));
        edge.ask(&request, 0).topics[0].error_code
    };
    let set = |edge: &mut Connection, topic, key, value| {
        edge.ask(&alter_request((2, topic), key, value), 1).responses[0].error_code
    };
    for topic in ["a.t", "a.__mirror_state"] {
        for (key, value) in
            [("cleanup.policy", Some("compact,delete")), ("retention.ms", Some("1")), ("retention.bytes", None)]
        {
            assert_ne!(set(edge, topic, key, value), 0, "{topic} {key}");
        }
        let reset = build(|request: &mut AlterConfigsRequest| {
            let resource = add(&mut request.resources);
            (resource.resource_type, resource.resource_name) = (2, text(topic));
        });
        let deletion = build(|request: &mut DeleteRecordsRequest| {
            add(&mut request.topics).name = text(topic);
            add(&mut request.topics[0].partitions).offset = -1;
        });
        let removal = kafka_protocol::messages::DeleteTopicsRequest::default().with_topic_names(vec![text(topic)]);
        assert_eq!(
            error_codes(&format!("{:?}", (edge.ask(&reset, 1), edge.ask(&deletion, 1), edge.ask(&removal, 1)))),
            [29; 3]
        );
        assert_eq!([RECREATE, PROMOTE, REVERSE].map(|action| step(edge, topic, action, 1, 0)), [29; 3]);
    }
    assert_eq!(described(), before);
    assert_eq!(step(edge, "a.x.__mirror_state", CLAIM, 0, 7), 29);
    let continuation = |action, mirror_epoch| ContinueCopyRequest {
        topic: "a.t".into(),
        action,
        mirror_epoch,
        source_cluster_id: "new".into(),
        ..Default::default()
    };
    assert_eq!(edge.ask(&continuation(RESUME, 1), 0).error_code, 29, "only an operator's break reports no loss");

    ["to.a.x", "to.b.x", "to.all.x"].into_iter().for_each(|topic| produce(&core, topic, "1"));
    cli(&core, &format!("mirror promote a.t --now --to {}", core.kafka())).success();
    let before = described();
    for (action, source_id) in [CLAIM, STOP, PROMOTE, PROMOTED, REVERSE, REVERSED, RECREATE]
        .into_iter()
        .flat_map(|action| [(action, 0), (action, 7)])
    {
        step(edge, "a.t", action, 2, source_id);
    }
    assert_ne!(edge.ask(&continuation(BREAK, 2), 0).error_code, 0);
    assert!(append(edge, id, 2) != 0 && set(edge, "a.t", "max.message.bytes", Some("1")) == 29);
    for (topic, may_read) in [
        ("a.t", false),
        ("to.a.x", true),
        ("to.all.x", true),
        ("to.b.x", false),
        ("b.__mirror_state", false),
        ("__tidemark_edges", false),
    ] {
        assert_eq!(produce_batch(edge, topic, 1, batch(Compression::None, [(0, "x")])).error_code, 29, "{topic}");
        assert_eq!(fetch(edge, topic, 0).error_code, if may_read { 0 } else { 29 }, "{topic}");
    }
    assert_eq!(described(), before);
    produce(&core, "a.t", "2");
    await_values(&core, "a.t", "1 2");
}

#[test]
fn a_core_that_repairs_copies_reaches_nothing_else_at_the_edge() {
    let core = core("").start();
    let edge = join(&core, "a", "--mirror-topics public");
    produce(&edge, "private", "1");
    produce(&core, "to.a.jobs", "2");
    await_values(&edge, "jobs", "2");
    cli(&edge, "consume jobs --group workers -n 1").success();
    let state = || {
        ["topic list", "consume private", "consume jobs", "group describe workers"]
            .map(|line| cli(&edge, line).success())
    };
    let before = state();
    harness::block_on(async {
        let admin = Client::connect(Operator(core.client().await).client_config_for_copies("a").await.unwrap())
            .await
            .unwrap()
            .admin();
        assert_eq!(
            Vec::from_iter(admin.list_topics().await.unwrap().into_iter().map(|topic| topic.name)),
            ["__mirror_state", "jobs"]
        );
        assert!(admin.group_offsets("workers").await.is_err());
        let _ = admin.set_group_offsets("workers", &[("jobs", 0, 0)]).await;
        let _ = admin.delete_records(&[("private", 0, -1), ("jobs", 0, -1)]).await;
        let _ = admin.delete_topics(&["private", "jobs"]).await;
        let _ = admin.create_topics(&[NewTopic::new("planted")], false).await;
    });
    assert_eq!(state(), before);
}
