//! Translates the arguments of `acl allow`, `deny` and `remove` into Kafka's ACLs.

use std::{collections::BTreeSet, net::IpAddr};

use clap::{Args, builder::NonEmptyStringValueParser};
use tidemark_client::admin::{
    Acl,
    AclOperation::{
        self, All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
        Read, TwoPhaseCommit, Write,
    },
    AclPermission, PatternType,
    ResourceType::{self, Cluster, Group, Topic, TransactionalId},
};
use tidemark_client::wire::mqtt::ACL_PREFIX;

use crate::{failure::Failure, user::user_name};

pub(super) const CLUSTER_NAME: &str = "kafka-cluster";
const OPERATIONS: &str = "produce, consume, read, write, create, delete, alter, describe, describe-configs, alter-configs, \
                          cluster-action, idempotent-write or all";

#[derive(Debug, Args)]
pub(crate) struct Rule {
    /// A user name, the subject of a certificate such as CN=billing, or '*' for all users
    #[arg(value_parser = user_name)]
    user: String,
    #[arg(value_name = "OPERATION,…", help = format!("One or more of: {OPERATIONS}"))]
    operations: Option<String>,
    /// Topics, or '*' for all topics
    #[arg(value_name = "TOPIC", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    topics: Vec<String>,
    /// A consumer group; may be repeated
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    group: Vec<String>,
    /// A transactional id; may be repeated
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Vec<String>,
    /// An MQTT filter, in which %u is the user and %c the client id; it gives no right to a topic; may be repeated
    #[arg(long, value_name = "FILTER", value_parser = filter, conflicts_with = "prefix")]
    mqtt: Vec<String>,
    /// Apply the MQTT filters to the devices of this tenant; the user is then a device id, or '*'
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["topics", "group", "transactional_id", "cluster", "host"])]
    pub tenant: Option<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
    /// Treat all the given topics, groups and transactional ids as prefixes
    #[arg(long)]
    prefix: bool,
    /// Only for clients at this IP address; may be repeated
    #[arg(long, value_name = "IP", default_value = "*", value_parser = host)]
    host: Vec<String>,
}

fn host(text: &str) -> Result<String, String> {
    let is_valid = text == "*" || text.parse::<IpAddr>().is_ok();
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "ACLs match single IP addresses, not host names or ranges".to_owned())
}

/// Returns the name of the filter's resource.
fn filter(text: &str) -> Result<String, &'static str> {
    if text.starts_with("$share/") {
        return Err("name the filter without $share/NAME/, and allow the whole subscription with --group");
    } else if text.contains("{user}") {
        return Err("in an ACL, %u stands for the user");
    }
    tidemark_mqtt::is_filter(text)
        .then(|| [ACL_PREFIX, text].concat())
        .ok_or("+ stands for a whole level, and # for the last ones")
}

pub(super) fn mqtt_filter(acl: &Acl) -> Option<&str> {
    acl.name.strip_prefix(ACL_PREFIX).filter(|_| (acl.resource_type, acl.pattern) == (Topic, PatternType::Literal))
}

impl Rule {
    pub fn principal(&self) -> String {
        match &self.tenant {
            Some(id) => {
                // The list shows Device:ID, and a device logs in as ID@TENANT.
                let name = self.user.strip_prefix("Device:").unwrap_or(&self.user);
                format!("Device:{}", name.strip_suffix(&format!("@{id}")).unwrap_or(name))
            }
            None => format!("User:{}", self.user),
        }
    }

    /// Returns the ACLs, sorted. Each operation and each resource must contribute at least one.
    pub fn acls(&self, permission: AclPermission) -> Result<Vec<Acl>, Failure> {
        if let Some(id) = self.tenant.as_ref().filter(|_| self.principal().contains('@')) {
            return Err(Failure::new(format!("{} is no device of {id}", self.user)).next("name the device by its id"));
        }
        let resources = self.resources();
        let Some(operations) = self.operations.as_ref().filter(|_| !resources.is_empty()) else {
            return Err(Failure::new("an operation and a resource are required").next(
                "write USER OPERATION followed by a topic, --mqtt, --group, --transactional-id or --cluster: alice read orders",
            ));
        };
        let mut acls = BTreeSet::new();
        for word in operations.split(',').map(str::trim) {
            let mut applies = false;
            for &(resource_type, name) in &resources {
                let is_prefix = self.prefix && resource_type != Cluster;
                let mut operations = expand(word, resource_type, permission)?;
                if resource_type == Topic && self.mqtt.iter().any(|filter| filter == name) {
                    operations.retain(|operation| matches!(operation, Read | Write | All));
                    if operations.is_empty() {
                        return Err(Failure::new(format!("`{word}` does not apply to an MQTT filter"))
                            .next("use one of: read, write, all"));
                    }
                }
                for operation in operations {
                    applies = true;
                    acls.extend(self.host.iter().map(|host| Acl {
                        resource_type,
                        name: name.to_owned(),
                        pattern: if is_prefix { PatternType::Prefixed } else { PatternType::Literal },
                        principal: self.principal(),
                        host: host.clone(),
                        operation,
                        permission,
                    }));
                }
            }
            if !applies {
                return Err(mismatch(word, resources[0].0));
            }
        }
        match resources.iter().find(|(resource_type, _)| acls.iter().all(|acl| acl.resource_type != *resource_type)) {
            Some((unused, _)) => Err(mismatch(operations, *unused)),
            None => Ok(acls.into_iter().collect()),
        }
    }

    fn resources(&self) -> Vec<(ResourceType, &str)> {
        [(Topic, &self.topics), (Topic, &self.mqtt), (Group, &self.group), (TransactionalId, &self.transactional_id)]
            .into_iter()
            .flat_map(|(resource_type, names)| names.iter().map(move |name| (resource_type, name.as_str())))
            .chain(self.cluster.then_some((Cluster, CLUSTER_NAME)))
            .collect()
    }
}

/// Returns the operations that a word stands for on one type of resource.
///
/// `produce` and `consume` leave out Describe, which Write and Read imply. They therefore share no ACL, and removing or
/// denying one of them does not affect the other.
fn expand(word: &str, resource_type: ResourceType, permission: AclPermission) -> Result<Vec<AclOperation>, Failure> {
    Ok(match (word.to_ascii_lowercase().as_str(), resource_type) {
        ("produce", Topic) if permission == AclPermission::Allow => vec![Write, Create],
        ("produce", Topic | TransactionalId) => vec![Write],
        ("consume", Topic | Group) => vec![Read],
        ("produce" | "consume", _) => Vec::new(),
        _ => {
            let unknown = || Failure::new(format!("`{word}` is not an operation")).next(format!("use {OPERATIONS}"));
            let operation = AclOperation::from_name(word).ok_or_else(unknown)?;
            supported(resource_type).iter().copied().filter(|supported| *supported == operation).collect()
        }
    })
}

fn supported(resource_type: ResourceType) -> &'static [AclOperation] {
    match resource_type {
        Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, All],
        Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs, All],
        TransactionalId => &[Write, Describe, TwoPhaseCommit, All],
        _ => &[Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ClusterAction, IdempotentWrite, All],
    }
}

fn mismatch(operation: &str, resource_type: ResourceType) -> Failure {
    let supported: Vec<_> = supported(resource_type).iter().map(|operation| spelling(operation.name())).collect();
    Failure::new(format!("`{operation}` does not apply to a {}", spelling(resource_type.name())))
        .next(format!("use one of: {}", supported.join(", ")))
}

/// Turns one of Kafka's names, such as `ALTER_CONFIGS`, into the spelling of the command line.
pub(super) fn spelling(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}
