//! The subcommands of `tidemark mqtt`.

use clap::{Args, Subcommand};
use serde_json::Value;
use tidemark_client::{
    Admin,
    wire::mqtt::{DELETE_SESSION, ManageMqttRequest, TOPICS},
};
use tidemark_operations::mqtt;

use super::bridge::BridgeCommand;
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output::{self, cell},
    time,
};

const CLIENTS: &str = "\
Examples:
  tidemark mqtt clients
  tidemark mqtt clients pump            only those with this text in their id or user

BACKLOG counts the matching messages that a session has not acknowledged. A + means that there was no time to count \
all. `tidemark queue describe` has the backlog of a shared subscription.

With --json, a line per client:
  {\"client\":\"screen\",\"user\":null,\"bridge\":false,\"connected\":true,\"since_ms\":1798700000000,\"broker\":1,\
\"address\":\"10.0.0.7\",\"version\":\"3.1.1\",\"persistent\":true,\"subscriptions\":[{\"filter\":\"plant/#\",\"qos\":1}],\
\"subscription_count\":1,\"in_flight\":0,\"backlog\":0,\"backlog_is_exact\":true}";
const TOPICS_HELP: &str = "\
Examples:
  tidemark mqtt topics
  tidemark mqtt topics 'plant/+/temp'

With --json, a line per topic; `value` has up to 256 bytes, and is null for a binary payload:
  {\"topic\":\"plant/7/temp\",\"value\":\"21.5\",\"bytes\":4,\"at_ms\":1798700000000,\"retained\":false}";
const DELETE: &str = "\
Examples:
  tidemark mqtt delete screen

With --json:
  {\"client\":\"screen\",\"deleted\":1}";

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Target {
    pub async fn admin(&self) -> Result<Admin, Failure> {
        Ok(self.bootstrap.client().await?.admin())
    }

    pub async fn ask(&self, action: i8, name: &str, body: &str) -> Result<Value, Failure> {
        Ok(mqtt::ask_any(&self.admin().await?, &ManageMqttRequest::new(action, name, body)).await?)
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum MqttCommand {
    /// Lists the connected clients and the stored sessions, with their subscriptions and backlogs
    #[command(after_help = CLIENTS, visible_aliases = ["sessions", "subscriptions", "backlogs"])]
    Clients {
        /// A text in the client id or the user
        text: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Lists MQTT topics with their last values
    #[command(after_help = TOPICS_HELP)]
    Topics {
        /// An MQTT filter
        #[arg(default_value = "#")]
        filter: String,
        #[command(flatten)]
        target: Target,
    },
    /// Deletes the session of a client that is offline
    #[command(after_help = DELETE)]
    Delete {
        /// The client id
        client: String,
        /// Its user, if several have that id; '' stands for none
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Adds, lists and removes bridges to other MQTT brokers
    #[command(subcommand)]
    Bridge(BridgeCommand),
}

impl MqttCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        connect::run(async {
            match self {
                Self::Clients { text, target } => clients(&text.unwrap_or_default(), &target).await,
                Self::Topics { filter, target } => topics(&filter, &target).await,
                Self::Delete { client, user, target } => {
                    let deleted = target.ask(DELETE_SESSION, &client, &Value::from(user).to_string()).await?;
                    Ok(output::result(target.json, &deleted, &format!("the session of {client} is deleted"))?)
                }
                Self::Bridge(bridge) => bridge.run().await,
            }
        })
    }
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Fails after a list that lacks the part of some brokers.
pub(super) fn check_complete(listed: &Value) -> Result<(), Failure> {
    match &listed["silent_brokers"] {
        silent if items(silent).is_empty() => Ok(()),
        silent => Err(Failure::new(format!("the list lacks the answers of these brokers: {}", cell(silent)))
            .next("run `tidemark cluster status`")),
    }
}

fn moment(ms: &Value) -> String {
    ms.as_i64().map_or("-".to_owned(), time::format)
}

async fn clients(text: &str, target: &Target) -> Result<(), Failure> {
    let listed = mqtt::clients(&target.admin().await?, text).await?;
    let row = |one: &Value| {
        let mut filters: Vec<_> = items(&one["subscriptions"]).iter().take(5).map(|own| cell(&own["filter"])).collect();
        if let Some(more @ 1..) = one["subscription_count"].as_u64().map(|count| count.saturating_sub(5)) {
            filters.push(format!("and {more} more"));
        }
        let cells = [
            cell(&one["client"]),
            if one["bridge"] == true { "(bridge)".to_owned() } else { cell(&one["user"]) },
            if one["connected"] == true { "connected" } else { "offline" }.to_owned(),
            moment(&one["since_ms"]),
            cell(&one["address"]),
            if one["persistent"] == true { "persistent" } else { "clean" }.to_owned(),
            cell(&one["backlog"]) + if one["backlog_is_exact"] == true { "" } else { "+" },
            filters.join(" "),
        ];
        (one.clone(), cells)
    };
    let columns = ["CLIENT", "USER", "STATE", "SINCE", "ADDRESS", "SESSION", "BACKLOG", "SUBSCRIPTIONS"];
    output::list(target.json, columns, items(&listed["clients"]).iter().map(row))?;
    if listed["left_out"] != 0 {
        output::note(&format!(
            "warning: {} more clients are left out; add a part of an id or a user",
            listed["left_out"]
        ));
    } else if items(&listed["clients"]).is_empty() {
        output::note(if text.is_empty() {
            "No client is connected or has a session."
        } else {
            "No client has this text in its id or user."
        });
    }
    check_complete(&listed)
}

async fn topics(filter: &str, target: &Target) -> Result<(), Failure> {
    let listed = target.ask(TOPICS, filter, "").await?;
    let row = |one: &Value| {
        let value = one["value"].as_str().map_or("(binary)".to_owned(), |text| text.replace(char::is_whitespace, " "));
        let value = format!("{value:.80}{}", if value.chars().count() > 80 { "…" } else { "" });
        (one.clone(), [cell(&one["topic"]), moment(&one["at_ms"]), cell(&one["retained"]), cell(&one["bytes"]), value])
    };
    output::list(
        target.json,
        ["TOPIC", "TIME", "RETAINED", "BYTES", "VALUE"],
        items(&listed["topics"]).iter().map(row),
    )?;
    if listed["has_more"] == true {
        output::note("warning: more topics are left out; use a narrower filter");
    } else if listed["has_older"] == true {
        output::note("Only the retained and the newest messages were read. `tidemark consume` finds older ones.");
    } else if items(&listed["topics"]).is_empty() {
        output::note(
            "No message that you may read matches the filter. `tidemark consume mqtt.TENANT` shows a tenant's.",
        );
    }
    Ok(())
}
