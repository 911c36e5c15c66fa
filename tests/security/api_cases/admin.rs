//! The cases of the APIs that describe and change topics, settings and the cluster.

use std::net::Ipv4Addr;

use kafka_protocol::messages::*;
use uuid::Uuid;

use super::{
    case::*,
    scenario::{allow, any_acl},
};

/// The last case deletes [`TOPIC`].
pub fn cases(topic_id: Uuid) -> Vec<Case> {
    let describe_cluster =
        || case::<DescribeClusterRequest>(|request, _| request.include_cluster_authorized_operations = true);
    let mut cases = vec![
        case::<ApiVersionsRequest>(|request, _| {
            (request.client_software_name, request.client_software_version) = (text("test"), text("1"))
        }),
        case::<SaslHandshakeRequest>(|request, _| request.mechanism = text("PLAIN")),
        case::<SaslAuthenticateRequest>(|_, _| {}),
        // These versions have no error code.
        case::<DescribeLogDirsRequest>(|_, _| {}).until(2).needs_or(DESCRIBE, CLUSTER, Denial::Hidden("log_dir")),
        describe_cluster(),
        // Alter implies Describe, so bits 7 and 8 are set.
        describe_cluster().needs_or(ALTER, CLUSTER, Denial::Hidden("authorized_operations: 384")),
        case::<ListConfigResourcesRequest>(|request, version| {
            request.resource_types.extend((version > 0).then_some(4))
        })
        .needs(DESCRIBE_CONFIGS, CLUSTER),
        case::<DescribeClientQuotasRequest>(|_, _| {}).needs(DESCRIBE_CONFIGS, CLUSTER),
        case::<AlterClientQuotasRequest>(|request, _| {
            let entity = add(&mut add(&mut request.entries).entity);
            (entity.entity_type, entity.entity_name) = (text("user"), Some(text("alice")));
        })
        .needs(ALTER_CONFIGS, CLUSTER),
        alter_incrementally((8, "1", CLUSTER)),
    ];
    cases.extend(cluster_descriptions().map(|case| case.needs(DESCRIBE, CLUSTER)));
    cases.extend(cluster_changes().map(|case| case.needs(ALTER, CLUSTER)));
    cases.extend([(2, TOPIC.1, TOPIC), (32, GROUP.1, GROUP), (4, "1", CLUSTER)].into_iter().flat_map(settings));
    cases.extend(topics(topic_id));
    cases
}

pub fn new_topic(name: &str) -> CreateTopicsRequest {
    build(|request: &mut CreateTopicsRequest| {
        let topic = add(&mut request.topics);
        (topic.name, topic.num_partitions, topic.replication_factor) = (text(name), 1, 1);
    })
}

fn topics(id: Uuid) -> Vec<Case> {
    let create = |name: &'static str| case(move |request, _| *request = new_topic(name));
    let delete = |name: &'static str| {
        case::<DeleteTopicsRequest>(move |request, version| {
            request.timeout_ms = 30_000;
            match version {
                ..6 => request.topic_names = vec![text(name)],
                _ => add(&mut request.topics).name = Some(text(name)),
            }
        })
    };
    vec![
        create("first").needs(CREATE, (2, "first")),
        create("second").needs_or(CREATE, CLUSTER, Denial::Code(29)),
        case(|request, _| *request = new_topic("third").with_validate_only(true))
            .since(7)
            .needs(CREATE, (2, "third"))
            .needs(DESCRIBE_CONFIGS, (2, "third")),
        case::<CreatePartitionsRequest>(|request, _| {
            request.timeout_ms = 30_000;
            let topic = add(&mut request.topics);
            (topic.name, topic.count, topic.assignments) = (text("first"), 2, None);
        })
        .needs(ALTER, (2, "first")),
        delete("first").needs(DELETE, (2, "first")),
        delete("second").needs_or(DELETE, CLUSTER, Denial::Code(29)),
        delete(MISSING_TOPIC.1).needs(DESCRIBE, MISSING_TOPIC),
        case::<DeleteTopicsRequest>(move |request, _| {
            request.timeout_ms = 30_000;
            add(&mut request.topics).topic_id = id;
        })
        .since(6)
        .needs(DELETE, TOPIC),
    ]
}

/// The type and name of a config resource, and the resource whose ACLs protect it.
type ConfigResource = (i8, &'static str, Resource);

fn settings((kind, name, protected_by): ConfigResource) -> [Case; 3] {
    [
        case::<DescribeConfigsRequest>(move |request, _| {
            let resource = add(&mut request.resources);
            (resource.resource_type, resource.resource_name) = (kind, text(name));
            resource.configuration_keys = Some(vec![text("cleanup.policy")]);
        })
        .needs(DESCRIBE_CONFIGS, protected_by),
        case::<AlterConfigsRequest>(move |request, _| {
            let resource = add(&mut request.resources);
            (resource.resource_type, resource.resource_name) = (kind, text(name));
        })
        .needs(ALTER_CONFIGS, protected_by),
        alter_incrementally((kind, name, protected_by)),
    ]
}

fn alter_incrementally((kind, name, protected_by): ConfigResource) -> Case {
    case::<IncrementalAlterConfigsRequest>(move |request, _| {
        let resource = add(&mut request.resources);
        (resource.resource_type, resource.resource_name) = (kind, text(name));
    })
    .needs(ALTER_CONFIGS, protected_by)
}

fn cluster_descriptions() -> [Case; 5] {
    [
        case(|request, _| *request = any_acl().with_resource_type_filter(2).with_host_filter(Some(text("127.0.0.1")))),
        case::<DescribeLogDirsRequest>(|_, _| {}).since(3),
        case::<DescribeUserScramCredentialsRequest>(|request, _| {
            add(request.users.get_or_insert_default()).name = text("bob")
        }),
        case::<ListPartitionReassignmentsRequest>(|request, _| {
            let topic = add(request.topics.get_or_insert_default());
            (topic.name, topic.partition_indexes) = (text(TOPIC.1), vec![0]);
        }),
        case::<DescribeQuorumRequest>(|request, _| {
            let topic = add(&mut request.topics);
            topic.topic_name = text(TOPIC.1);
            add(&mut topic.partitions);
        }),
    ]
}

fn cluster_changes() -> [Case; 10] {
    [
        case::<CreateAclsRequest>(|request, _| {
            request.creations = vec![allow(Ipv4Addr::LOCALHOST, READ, (2, "other"))]
        }),
        case::<DeleteAclsRequest>(|request, _| {
            let filter = add(&mut request.filters);
            (filter.resource_type_filter, filter.resource_name_filter) = (2, Some(text("other")));
            (filter.principal_filter, filter.host_filter) = (None, None);
            (filter.operation, filter.permission_type) = (1, 1);
        }),
        case::<AlterUserScramCredentialsRequest>(|request, _| {
            let user = add(&mut request.upsertions);
            (user.name, user.mechanism, user.iterations) = (text("alice"), 1, 4096);
            (user.salt, user.salted_password) = (vec![1; 16].into(), vec![2; 32].into());
        }),
        case::<AlterReplicaLogDirsRequest>(|request, _| {
            let topic = add(&mut add(&mut request.dirs).topics);
            (topic.name, topic.partitions) = (text(TOPIC.1), vec![0]);
        }),
        case::<ElectLeadersRequest>(|request, _| {
            let topic = add(request.topic_partitions.get_or_insert_default());
            (topic.topic, topic.partitions) = (text(TOPIC.1), vec![0]);
        }),
        case::<AlterPartitionReassignmentsRequest>(|request, _| {
            let topic = add(&mut request.topics);
            topic.name = text(TOPIC.1);
            add(&mut topic.partitions);
        }),
        case::<UpdateFeaturesRequest>(|request, _| {
            add(&mut request.feature_updates).feature = text("metadata.version")
        }),
        case::<UnregisterBrokerRequest>(|request, _| request.broker_id = BrokerId(99)),
        case::<AddRaftVoterRequest>(|request, _| request.cluster_id = Some(text("another"))),
        case::<RemoveRaftVoterRequest>(|request, _| request.cluster_id = Some(text("another"))),
    ]
}
