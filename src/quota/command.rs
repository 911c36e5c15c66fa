//! The subcommands of `tidemark quota`.

use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use tidemark_client::{
    Admin, ClientError,
    admin::{QuotaEntity, QuotaName, QuotaValues},
};

use super::rate;
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
    user::user_name,
};

/// Kafka's keys, in the order of the options and columns.
const KEYS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];
const COLUMNS: [&str; 6] = ["APPLIES TO", "PRODUCE", "CONSUME", "REQUEST TIME", "MUTATIONS", "CONNECTIONS"];
const DEFAULT: &str = "*";

const SET_EXAMPLES: &str = "
  tidemark quota set alice --produce 1MB/s --consume 5MB/s
  tidemark quota set '*' --request-time 50%         each user who has no such quota
  tidemark quota set alice --client-id importer --produce 200kB/s
  tidemark quota set --ip 10.0.0.7 --connections 5/s";

const DELETE_EXAMPLES: &str = "
  tidemark quota delete alice                       all of the user's quotas
  tidemark quota delete alice --produce";

fn help(examples: &str) -> String {
    let object = r#"{"user":"alice","client_id":null,"ip":null,"configs":{"producer_byte_rate":1000000.0}}"#;
    format!("Examples:{examples}\n\nWith --json, the quotas now in force, under Kafka's keys:\n  {object}")
}

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Limits a user, a client id or an IP address; each broker applies the limit separately
    #[command(after_help = help(SET_EXAMPLES))]
    Set(Set),
    /// Lists quotas
    #[command(after_help = help("\n  tidemark quota list\n  tidemark quota list alice"))]
    List(Selection),
    /// Deletes quotas and prints those that remain
    #[command(after_help = help(DELETE_EXAMPLES))]
    Delete(Delete),
}

impl QuotaCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Set(set) => connect::run(set.run()),
            Self::List(selection) => connect::run(selection.list()),
            Self::Delete(remove) => connect::run(remove.run()),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// A user name, the subject of a certificate such as CN=billing, or '*' for the default
    #[arg(value_parser = user_name)]
    user: Option<String>,
    /// A client id, or '*' for the default
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// An IP address, or '*' for the default; it can only have a connection quota
    #[arg(long, conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

fn entity_required() -> ArgGroup {
    ArgGroup::new("entity").args(["user", "client_id", "ip"]).multiple(true).required(true)
}

impl Selection {
    fn entity(&self) -> QuotaEntity {
        let name = |name| if name == DEFAULT { QuotaName::Default } else { QuotaName::Named(name) };
        let [user, client_id, ip] = [&self.user, &self.client_id, &self.ip].map(|part| part.clone().map(name));
        QuotaEntity { user, client_id, ip }
    }

    async fn list(self) -> Result<(), Failure> {
        let mut quotas = self.bootstrap.client().await?.admin().describe_quotas().await?;
        let wanted = self.entity();
        quotas.retain(|entity, _| wanted.parts().all(|wanted| entity.parts().any(|part| part == wanted)));
        if quotas.is_empty() && !self.json {
            output::note("no quotas found; `tidemark quota set USER --produce 1MB/s` sets one");
        }
        self.print(quotas)
    }

    async fn values(&self, admin: &Admin) -> Result<QuotaValues, ClientError> {
        Ok(admin.describe_quotas().await?.remove(&self.entity()).unwrap_or_default())
    }

    async fn change(&self, admin: &Admin, changes: &[(&str, Option<f64>)]) -> Result<(), Failure> {
        let mut values = self.values(admin).await?;
        admin.alter_quotas(&self.entity(), changes).await?;
        // The result is computed here, because Apache Kafka may still describe the old values.
        for &(key, value) in changes {
            match value {
                Some(value) => values.insert(key.to_owned(), value),
                None => values.remove(key),
            };
        }
        self.print([(self.entity(), values)])
    }

    fn print(&self, quotas: impl IntoIterator<Item = (QuotaEntity, QuotaValues)>) -> Result<(), Failure> {
        let rows = quotas.into_iter().map(|(entity, values)| {
            let [user, client_id, ip] = [&entity.user, &entity.client_id, &entity.ip]
                .map(|part| part.as_ref().map(|part| part.name().unwrap_or(DEFAULT)));
            let [produce, consume, request_time, mutations, connections] =
                KEYS.map(|key| values.get(key).map_or_else(|| "-".to_owned(), |value| rate::format(key, *value)));
            let object = json!({ "user": user, "client_id": client_id, "ip": ip, "configs": values });
            (object, [entity.to_string(), produce, consume, request_time, mutations, connections])
        });
        Ok(output::list(self.json, COLUMNS, rows)?)
    }
}

#[derive(Debug, Args)]
#[command(group = entity_required(), group = ArgGroup::new("limit").multiple(true).required(true))]
pub(crate) struct Set {
    /// Bytes written per second, such as 500kB/s, 1MB/s or 2MiB/s
    #[arg(long, group = "limit", value_name = "RATE", value_parser = rate::parse_bytes, conflicts_with = "ip")]
    produce: Option<f64>,
    /// Bytes read per second
    #[arg(long, group = "limit", value_name = "RATE", value_parser = rate::parse_bytes, conflicts_with = "ip")]
    consume: Option<f64>,
    /// Time spent on requests; 100% is one thread
    #[arg(long, group = "limit", value_name = "PERCENT", value_parser = rate::parse_percent, conflicts_with = "ip")]
    request_time: Option<f64>,
    /// Partitions created or deleted per second
    #[arg(long, group = "limit", value_name = "N", value_parser = rate::parse_per_second, conflicts_with = "ip")]
    mutations: Option<f64>,
    /// New connections per second; only with --ip
    #[arg(long, group = "limit", value_name = "N", value_parser = rate::parse_per_second, conflicts_with_all = ["user", "client_id"])]
    connections: Option<f64>,
    #[command(flatten)]
    selection: Selection,
}

impl Set {
    async fn run(self) -> Result<(), Failure> {
        let values = [self.produce, self.consume, self.request_time, self.mutations, self.connections];
        let changes: Vec<_> = KEYS.into_iter().zip(values).filter(|(_, value)| value.is_some()).collect();
        self.selection.change(&self.selection.bootstrap.client().await?.admin(), &changes).await
    }
}

#[derive(Debug, Args)]
#[command(group = entity_required())]
pub(crate) struct Delete {
    /// Only the quota on bytes written
    #[arg(long)]
    produce: bool,
    /// Only the quota on bytes read
    #[arg(long)]
    consume: bool,
    /// Only the quota on request time
    #[arg(long)]
    request_time: bool,
    /// Only the quota on partitions created or deleted
    #[arg(long)]
    mutations: bool,
    /// Only the quota on new connections
    #[arg(long)]
    connections: bool,
    #[command(flatten)]
    selection: Selection,
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.selection.bootstrap.client().await?.admin();
        let current = self.selection.values(&admin).await?;
        let flags = [self.produce, self.consume, self.request_time, self.mutations, self.connections];
        let chosen = KEYS.into_iter().zip(flags).filter(|(_, is_chosen)| *is_chosen || !flags.contains(&true));
        let changes: Vec<_> =
            chosen.filter(|(key, _)| current.contains_key(*key)).map(|(key, _)| (key, None)).collect();
        if changes.is_empty() {
            return Err(Failure::new(format!("{} has no such quota", self.selection.entity()))
                .next("`tidemark quota list` shows the quotas"));
        }
        self.selection.change(&admin, &changes).await
    }
}
