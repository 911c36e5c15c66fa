//! The subcommands of `tidemark acl`.

use clap::{Args, Subcommand};
use serde_json::Value;
use tidemark_client::admin::{Acl, AclFilter, AclPermission, PatternType, ResourceType};

use super::{
    rule::{CLUSTER_NAME, Rule, mqtt_filter, spelling},
    tenant,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
    user::user_name,
};

const ALLOW_EXAMPLES: &str = "
  tidemark acl allow alice read orders
  tidemark acl allow alice consume orders --group billing
  tidemark acl allow alice produce orders --transactional-id shop
  tidemark acl allow CN=plant-7 produce plant-7. --prefix --host 10.0.0.7
  tidemark acl allow ops describe,describe-configs '*' --cluster
  tidemark acl allow '*' read,write --mqtt 'tele/%u/#'
  tidemark acl allow '*' write --mqtt 'tele/%u/#' --tenant acme";

const DENY_EXAMPLES: &str = "
  tidemark acl deny alice read salaries
  tidemark acl deny '*' all '*' --host 10.0.0.66";

const LIST_EXAMPLES: &str = "
  tidemark acl list
  tidemark acl list alice                           includes the ACLs for all users
  tidemark acl list --topic orders                  includes prefixes and '*'";

const DELETE_EXAMPLES: &str = "
  tidemark acl delete alice consume orders --group billing          undoes `acl allow` with the same arguments
  tidemark acl delete alice read salaries --deny                    undoes `acl deny`
  tidemark acl delete alice --all";

const COLUMNS: [&str; 7] = ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];

fn help(examples: &str) -> String {
    let object = r#"{"principal":"User:alice","permission":"allow","operation":"read","resource":"topic","name":"orders","pattern":"literal","host":"*"}"#;
    format!("Examples:{examples}\n\nWith --json, a line per ACL:\n  {object}")
}

#[derive(Debug, Subcommand)]
pub(crate) enum AclCommand {
    /// Allows operations on topics, MQTT filters, consumer groups, transactional ids or the cluster
    #[command(after_help = help(ALLOW_EXAMPLES))]
    Allow(Change),
    /// Denies operations, even if another ACL allows them
    #[command(after_help = help(DENY_EXAMPLES))]
    Deny(Change),
    /// Lists ACLs
    #[command(after_help = help(LIST_EXAMPLES))]
    List(List),
    /// Deletes ACLs and prints them
    #[command(after_help = help(DELETE_EXAMPLES))]
    Delete(Delete),
}

impl AclCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Allow(change) => change.create(AclPermission::Allow),
            Self::Deny(change) => change.create(AclPermission::Deny),
            Self::List(list) => list.run(),
            Self::Delete(remove) => remove.run(),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    #[command(flatten)]
    rule: Rule,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Change {
    fn create(self, permission: AclPermission) -> Result<(), Failure> {
        let acls = self.rule.acls(permission)?;
        let is_wildcard = |acl: &Acl| acl.name == "*" && acl.pattern == PatternType::Literal;
        if let Some(acl) = acls.iter().find(|acl| acl.name.contains('*') && !is_wildcard(acl)) {
            let advice =
                mqtt_filter(acl).map_or("--prefix without a star, or '*' alone without --prefix", |_| "+ or #");
            output::note(&format!("warning: the star in `{}` is not a wildcard; use {advice}", acl.name));
        }
        match &self.rule.tenant {
            Some(id) => tenant::create(&self.bootstrap, id, &acls)?,
            None => connect::run(async { Ok(self.bootstrap.client().await?.admin().create_acls(&acls).await?) })?,
        }
        print(self.json, acls)
    }

    fn principal_filter(&self) -> AclFilter {
        AclFilter { principal: Some(self.rule.principal()), ..AclFilter::default() }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Remove ACLs that deny, instead of ACLs that allow
    #[arg(long)]
    deny: bool,
    /// Remove all of the user's ACLs, including those that deny
    #[arg(long, conflicts_with_all = ["deny", "operations", "group", "transactional_id", "cluster", "prefix", "mqtt", "host"])]
    all: bool,
    #[command(flatten)]
    change: Change,
}

impl Delete {
    fn run(self) -> Result<(), Failure> {
        let Self { deny, all, change } = self;
        let permission = if deny { AclPermission::Deny } else { AclPermission::Allow };
        let filters = match all {
            true => vec![change.principal_filter()],
            false => change.rule.acls(permission)?.iter().map(AclFilter::from).collect(),
        };
        let is_meant =
            |acl: &Acl| if all { acl.principal == change.rule.principal() } else { filters.contains(&acl.into()) };
        let removed = match &change.rule.tenant {
            Some(id) => tenant::remove(&change.bootstrap, id, is_meant)?,
            None => connect::run(async { Ok(change.bootstrap.client().await?.admin().delete_acls(&filters).await?) })?,
        };
        if removed.is_empty() {
            return Err(Failure::new(format!("{} has no such ACL", change.rule.principal()))
                .next("`tidemark acl list` shows the ACLs; --deny, --prefix and --host must match too"));
        } else if removed.len() < filters.len() {
            output::note(&format!("warning: only {} of the {} ACLs existed", removed.len(), filters.len()));
        }
        print(change.json, removed)
    }
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only the ACLs that apply to this user
    #[arg(value_parser = user_name)]
    user: Option<String>,
    /// Only the ACLs that apply to this topic
    #[arg(long, group = "resource")]
    topic: Option<String>,
    /// Only the ACLs that apply to this consumer group
    #[arg(long, group = "resource")]
    group: Option<String>,
    /// Only the ACLs that apply to this transactional id
    #[arg(long, group = "resource", value_name = "ID")]
    transactional_id: Option<String>,
    /// Only the ACLs on MQTT filters
    #[arg(long, group = "resource")]
    mqtt: bool,
    /// The ACLs of this tenant's devices
    #[arg(long, group = "resource", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    tenant: Option<String>,
    /// Only the ACLs on the cluster itself
    #[arg(long, group = "resource")]
    cluster: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    fn run(self) -> Result<(), Failure> {
        let resources = [
            (ResourceType::Topic, self.topic),
            (ResourceType::Group, self.group),
            (ResourceType::TransactionalId, self.transactional_id),
            (ResourceType::Cluster, self.cluster.then(|| CLUSTER_NAME.to_owned())),
        ];
        let (resource_type, name) = resources.into_iter().find_map(|(kind, name)| Some((kind, name?))).unzip();
        let filter = AclFilter { resource_type, name, pattern: Some(PatternType::Match), ..AclFilter::default() };
        let (mut acls, kind) = match &self.tenant {
            Some(id) => (tenant::list(&self.bootstrap, id)?, "Device:"),
            None => (
                connect::run(async { Ok(self.bootstrap.client().await?.admin().describe_acls(&filter).await?) })?,
                "User:",
            ),
        };
        acls.retain(|acl| !self.mqtt || mqtt_filter(acl).is_some());
        if let Some(user) = &self.user {
            acls.retain(|acl| acl.principal.strip_prefix(kind).is_some_and(|name| name == user || name == "*"));
        }
        if acls.is_empty() && !self.json && self.tenant.is_none() {
            output::note("no ACLs found; `tidemark acl allow USER OPERATION TOPIC` adds one");
        }
        print(self.json, acls)
    }
}

fn print(as_json: bool, mut acls: Vec<Acl>) -> Result<(), Failure> {
    acls.sort_by(|one, other| one.principal.cmp(&other.principal));
    let rows = acls.into_iter().map(|acl| {
        let [permission, operation, resource, pattern] =
            [acl.permission.name(), acl.operation.name(), acl.resource_type.name(), acl.pattern.name()].map(spelling);
        let [resource, name, pattern] = mqtt_filter(&acl)
            .map_or([resource, acl.name.clone(), pattern], |own| ["mqtt", own, "filter"].map(str::to_owned));
        let cells = [acl.principal, permission, operation, resource, name, pattern, acl.host];
        (COLUMNS.into_iter().map(spelling).zip(cells.clone()).collect::<Value>(), cells)
    });
    Ok(output::list(as_json, COLUMNS, rows)?)
}
