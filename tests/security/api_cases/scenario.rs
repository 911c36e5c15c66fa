//! Prepares a broker for the cases, and sends each case with and without its permissions.

use std::net::{Ipv4Addr, SocketAddr};

use harness::{Connection, eventually, wait::TIMEOUT};
use kafka_protocol::messages::{create_acls_request::AclCreation, *};
use uuid::Uuid;

use super::{admin, case::*, groups, records, share_groups, transactions};

/// The broker is open until the first ACLs cover every resource. The member of [`LIVE_GROUP`] sends no heartbeats.
pub const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("group.consumer.session.timeout.ms", "900000"),
    ("group.consumer.max.session.timeout.ms", "900000"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// An ACL that allows an operation to anonymous clients from one address.
pub fn allow(host: Ipv4Addr, operation: i8, (resource_type, name): Resource) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text("User:ANONYMOUS"))
        .with_host(text(&host.to_string()))
        .with_operation(operation)
        .with_permission_type(3)
}

/// Creates ACLs. Apache Kafka applies them shortly after its response, so this waits until the last one is listed.
pub fn create_acls(admin: &mut Connection, acls: Vec<AclCreation>) {
    let last = acls.last().unwrap().clone();
    let created = admin.ask(&CreateAclsRequest::default().with_creations(acls), 3);
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
    let request = any_acl().with_host_filter(Some(last.host)).with_resource_name_filter(Some(last.resource_name));
    eventually("the ACLs are listed", TIMEOUT, || admin.ask(&request, 3).resources.pop());
}

/// A filter that matches every ACL.
pub fn any_acl() -> DescribeAclsRequest {
    build(|request: &mut DescribeAclsRequest| {
        (request.resource_type_filter, request.pattern_type_filter) = (1, 1);
        (request.operation, request.permission_type) = (1, 1);
        (request.resource_name_filter, request.principal_filter, request.host_filter) = (None, None, None);
    })
}

/// Reserves all resources for 127.0.0.1, creates those that the cases use, and returns the id of [`TOPIC`].
pub fn prepare(admin: &mut Connection) -> Uuid {
    create_acls(admin, [(2, "*"), (3, "*"), (5, "*"), CLUSTER].map(|all| allow(Ipv4Addr::LOCALHOST, ALL, all)).into());
    create_resources(admin)
}

/// Creates the resources that the cases use, and returns the id of [`TOPIC`].
pub fn create_resources(admin: &mut Connection) -> Uuid {
    let topic_id = admin.ask(&admin::new_topic(TOPIC.1), 7).topics[0].topic_id;
    let mut succeed = |case: Case, version| {
        eventually(case.api, TIMEOUT, || {
            error_codes(&case.send(admin, version)).iter().all(|code| *code == 0).then_some(())
        });
    };
    succeed(groups::find_coordinator(0, GROUP), 4);
    succeed(groups::find_coordinator(1, TRANSACTION), 4);
    succeed(records::produce(TOPIC, topic_id), 9);
    succeed(groups::commit(TOPIC), 8);
    succeed(share_groups::create(), 0);
    let join = build(|request: &mut ConsumerGroupHeartbeatRequest| {
        (request.group_id, request.member_id) = (text(LIVE_GROUP.1), text("reader"));
        (request.rebalance_timeout_ms, request.topic_partitions) = (60_000, Some(Vec::new()));
        request.subscribed_topic_names = Some(vec![text(TOPIC.1)]);
    });
    eventually("an assignment", TIMEOUT, || admin.ask(&join, 1).assignment?.topic_partitions.pop());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(TRANSACTION.1)))
        .with_transaction_timeout_ms(900_000);
    let producer =
        eventually("a producer id", TIMEOUT, || Some(admin.ask(&init, 4)).filter(|given| given.error_code == 0));
    let begin = transactions::add_partitions(producer.producer_id, &[TOPIC]);
    assert!(error_codes(&begin.send(admin, 3)).iter().all(|code| *code == 0));
    topic_id
}

/// The cases of all APIs that Apache Kafka also has.
pub fn kafka_cases(topic_id: Uuid) -> Vec<Case> {
    [
        records::cases(topic_id),
        groups::cases(),
        transactions::cases(),
        share_groups::cases(topic_id),
        admin::cases(topic_id),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// The response to one version of a case under one set of permissions.
#[derive(Debug)]
pub struct Outcome {
    pub name: String,
    pub response: String,
    /// Whether the response is denied or allowed as the case predicts.
    pub is_as_expected: bool,
}

/// The permissions of one client, and the denial that it must get.
struct Attempt {
    grants: Vec<(i8, Resource)>,
    denial: Option<Denial>,
}

/// Leaves out each permission in turn, then weakens it to the one that it implies, and finally grants all.
fn attempts(case: &Case) -> Vec<Attempt> {
    let all: Vec<_> = case.needs.iter().map(|need| (need.operation, need.resource)).collect();
    let mut attempts = Vec::new();
    for (index, need) in case.needs.iter().enumerate() {
        let (mut grants, denial) = (all.clone(), Some(need.denial));
        grants.remove(index);
        attempts.push(Attempt { grants: grants.clone(), denial });
        if need.operation != DESCRIBE {
            grants.push((if need.operation == ALTER_CONFIGS { DESCRIBE_CONFIGS } else { DESCRIBE }, need.resource));
            attempts.push(Attempt { grants, denial });
        }
    }
    attempts.push(Attempt { grants: all, denial: None });
    attempts
}

/// Sends every version of every case under each of its sets of permissions.
pub fn run(broker: SocketAddr, cases: &[Case]) -> Vec<Outcome> {
    let with_case = |case| attempts(case).into_iter().map(move |attempt| (case, attempt));
    let clients: Vec<_> = (Ipv4Addr::new(127, 1, 0, 1)..).zip(cases.iter().flat_map(with_case)).collect();
    let acls = clients.iter().flat_map(|(host, (_, attempt))| {
        attempt.grants.iter().map(|(operation, resource)| allow(*host, *operation, *resource))
    });
    create_acls(&mut Connection::open(broker), acls.collect());
    let mut outcomes = Vec::new();
    for (host, (case, Attempt { grants, denial })) in clients {
        let mut connection = Connection::open_from(host, broker);
        for version in case.versions.clone() {
            let response = case.send(&mut connection, version);
            let has = |code: i16| error_codes(&response).contains(&code);
            let shows = |denial| match denial {
                Denial::Code(code) => has(code),
                Denial::Hidden(name) => !response.contains(name),
            };
            let is_allowed =
                ![29, 30, 31, 53].into_iter().any(has) && !case.needs.iter().any(|need| shows(need.denial));
            let verdict = if denial.is_some() { "denied" } else { "allowed" };
            let name = format!("{} {verdict}, v{version} from {host} with {grants:?}", case.api);
            outcomes.push(Outcome { name, is_as_expected: denial.map_or(is_allowed, shows), response });
        }
    }
    outcomes
}
