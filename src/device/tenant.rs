//! The subcommands of `tidemark tenant`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::Value;
use tidemark_assembly::byte_rate::bytes_per_second;

use super::{
    holdings::{self, Delete},
    registry::{Access, cell, id},
};
use crate::{failure::Failure, output, quota::parse_size, time, user::user_name};

const CREATE: &str = "\
Examples:
  tidemark tenant create acme
  tidemark tenant create acme --user acme-app --quota 5MB
  tidemark tenant create acme --edge plant-7

With --user, that user is its administrator: it manages the devices and the users whose names begin with `acme.`, uses its topics, and owns the topics and groups that begin with \
`acme.`. Such a tenant gets 10MB a second, 100 partitions, 100GB, 10000 devices and 2000 connections by default.

With --json:
  {\"tenant\":\"acme\",\"added\":true}";
const SET: &str = "\
Examples:
  tidemark tenant set acme --max-devices 50000
  tidemark tenant set acme --enabled false
  tidemark tenant set acme --add-edge plant-8 --add-administrator acme.bob

Disabling a tenant ends the connections of its devices and its users.

With --json:
  {\"tenant\":\"acme\",\"changed\":true}";
const LIST: &str = "\
Examples:
  tidemark tenant list

With --json:
  {\"id\":\"acme\",\"enabled\":true,\"user\":null,\"edge\":null,\"from-core\":false,\"administrators\":[],\"edges\":[],\"devices\":12}
  {\"id\":\"shop\",\"registration-limits\":{\"max-devices\":10000},\"resource-limits\":{\"max-connections\":2000},\
\"enabled\":true,\"user\":\"shop-app\",\"edge\":null,\"from-core\":false,\"administrators\":[\"shop-app\"],\"edges\":[],\"devices\":3}";

#[derive(Debug, Subcommand)]
pub(crate) enum TenantCommand {
    /// Creates a tenant and its topics
    #[command(after_help = CREATE)]
    Create {
        #[command(flatten)]
        change: Change,
        /// The devices log in at this edge, also while its link is down
        #[arg(long, value_name = "EDGE")]
        edge: Option<String>,
    },
    /// Changes the limits and the settings of a tenant
    #[command(after_help = SET)]
    Set(Change),
    /// Lists the tenants
    #[command(after_help = LIST)]
    List(Access),
    /// Shows all that a tenant has, with its limits and their use
    #[command(after_help = holdings::DESCRIBE)]
    Describe {
        /// The tenant's id
        #[arg(value_parser = id)]
        tenant: String,
        #[command(flatten)]
        access: Access,
    },
    Delete(Delete),
}

fn quota(text: &str) -> Result<i64, String> {
    bytes_per_second(text).map(|rate| rate.try_into().unwrap_or(i64::MAX))
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    /// The tenant's id
    #[arg(value_parser = id)]
    tenant: String,
    /// The user who manages the tenant's devices and owns its prefix
    #[arg(long, value_name = "NAME", value_parser = user_name)]
    user: Option<String>,
    /// A further administrator; may be repeated
    #[arg(long, value_name = "NAME", value_parser = user_name)]
    add_administrator: Vec<String>,
    /// An administrator that loses its rights; may be repeated
    #[arg(long, value_name = "NAME", value_parser = user_name)]
    remove_administrator: Vec<String>,
    /// A further edge at which devices log in; may be repeated
    #[arg(long, value_name = "EDGE")]
    add_edge: Vec<String>,
    /// An edge at which no device logs in any more; its topics stay the tenant's; may be repeated
    #[arg(long, value_name = "EDGE")]
    remove_edge: Vec<String>,
    /// The bytes per second on each broker, for the devices and for the user, such as 5MB or 10Mbit
    #[arg(long, value_name = "RATE", value_parser = quota)]
    quota: Option<i64>,
    /// The most partitions under the tenant's prefix
    #[arg(long, value_name = "N")]
    partitions: Option<i64>,
    /// The most that these partitions may take on one broker
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    disk: Option<i64>,
    /// Give the user the topics that already have the prefix, or that an earlier tenant or an edge's own one with this id has left
    #[arg(long)]
    adopt: bool,
    /// The most devices, or -1 for no limit
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_devices: Option<i64>,
    /// The most MQTT connections, or -1 for no limit
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_connections: Option<i64>,
    /// The lifetime of commands that have none of their own, such as 2h
    #[arg(long, value_name = "TIME", value_parser = time::span)]
    command_ttl: Option<Duration>,
    /// Whether the devices get an ordinary MQTT broker instead of Hono's topics
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    plain_mqtt: Option<bool>,
    /// Whether the devices can log in
    #[arg(long, value_name = "BOOL")]
    enabled: Option<bool>,
    #[command(flatten)]
    access: Access,
}

impl TenantCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create { change, edge } => change.run(true, edge.as_deref()),
            Self::Set(change) => change.run(false, None),
            Self::List(access) => {
                let registry = access.connect()?;
                let tenants = registry.list(None)?;
                if tenants.is_empty() {
                    output::note("There are no tenants. `tidemark tenant create NAME` adds one.");
                }
                let row = |one: Value| {
                    let has_several = |name: &str| one[name].as_array().is_some_and(|all| all.len() > 1);
                    let [user, edge] = [("administrators", "user"), ("edges", "edge")]
                        .map(|(all, first)| if has_several(all) { all } else { first });
                    (one.clone(), ["id", "enabled", "devices", user, edge].map(|name| cell(&one[name])))
                };
                Ok(output::list(
                    registry.json,
                    ["TENANT", "ENABLED", "DEVICES", "USER", "EDGE"],
                    tenants.into_iter().map(row),
                )?)
            }
            Self::Describe { tenant, access } => holdings::describe(&tenant, &access),
            Self::Delete(delete) => delete.run(),
        }
    }
}

impl Change {
    fn apply(&self, spec: &mut Value) {
        for (section, name, value) in [
            ("registration-limits", "max-devices", Value::from(self.max_devices)),
            ("resource-limits", "max-connections", self.max_connections.into()),
            ("ext", "command-ttl", self.command_ttl.map(|time| time.as_millis().div_ceil(1000) as i64).into()),
            ("ext", "plain-mqtt", self.plain_mqtt.into()),
        ] {
            if !value.is_null() {
                spec[section][name] = value;
            }
        }
        self.enabled.into_iter().for_each(|is_enabled| spec["enabled"] = is_enabled.into());
    }

    fn run(&self, is_new: bool, edge: Option<&str>) -> Result<(), Failure> {
        let [quota, partitions, disk] =
            [self.quota, self.partitions, self.disk].map(|number| number.map(|number| number.to_string()));
        let mut parameters = vec![
            ("user", self.user.as_deref()),
            ("edge", edge),
            ("quota", quota.as_deref()),
            ("partitions", partitions.as_deref()),
            ("disk", disk.as_deref()),
            ("adopt", self.adopt.then_some("true")),
        ];
        for (name, values) in [
            ("add-administrator", &self.add_administrator),
            ("remove-administrator", &self.remove_administrator),
            ("add-edge", &self.add_edge),
            ("remove-edge", &self.remove_edge),
        ] {
            parameters.extend(values.iter().map(|value| (name, Some(value.as_str()))));
        }
        let (registry, path, mut spec) = (self.access.connect()?, ["tenants", &self.tenant, ""], Value::Null);
        self.apply(&mut spec);
        if is_new {
            spec["enabled"] = self.enabled.into();
            registry.call("POST", path, &parameters, &spec)?;
            edge.into_iter().for_each(|edge| holdings::note_inheritance(&registry, &self.tenant, edge));
        } else if spec.is_null() && parameters.iter().all(|(_, value)| value.is_none()) {
            return Err(Failure::new("no option says what to change").next("`tidemark tenant set --help` lists them"));
        } else {
            registry.edit(path, &parameters, &mut |spec| self.apply(spec))?;
        }
        for user in self.user.iter().chain(&self.add_administrator).filter(|user| registry.lacks_password(user)) {
            output::note(&format!(
                "The user {user} has no password. Unless it logs in otherwise, `tidemark user create {user}` gives it one."
            ));
        }
        if self.quota.is_some() {
            let tenants = registry.list(None)?;
            let user = tenants.iter().find(|one| one["id"] == *self.tenant).and_then(|one| one["user"].as_str());
            if let Some(user) = user.filter(|user| tenants.iter().filter(|one| one["user"] == **user).count() > 1) {
                output::note(&format!("A user has one quota, so this one also holds for the other tenants of {user}."));
            }
        }
        registry.report(&self.tenant, None, if is_new { "added" } else { "changed" })
    }
}
