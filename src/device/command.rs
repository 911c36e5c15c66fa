//! The subcommands of `tidemark device`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tidemark_devices::generate_password;

use super::{
    import::{Import, auth_id, password_credential},
    registry::{Access, cell, id},
    send::Send,
};
use crate::{failure::Failure, output};

const CREATE: &str = "\
Examples:
  tidemark device create acme pump-1
  tidemark device create acme sensor-3 --via gateway-1

Only the password goes to stdout, and it cannot be shown again. The device logs in as pump-1@acme.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"user\":\"pump-1@acme\",\"password\":\"3f9c…\"}";
const MOVE: &str = "\
Examples:
  tidemark device move acme pump-1 plant-8

The device keeps its password. Commands that wait at its former edge are not moved.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"moved\":true}";
const PASSWORD: &str = "\
Examples:
  tidemark device password acme pump-1

Only the new password goes to stdout. All earlier passwords and their connections end.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"user\":\"pump-1@acme\",\"password\":\"3f9c…\"}";
const LIST: &str = "\
Examples:
  tidemark device list acme

A contact with another broker can take a minute to appear.

With --json:
  {\"id\":\"pump-1\",\"enabled\":true,\"status\":{\"created\":\"2026-03-01T08:00:00.000Z\"},\"last-contact\":null,\"edge\":null}";
const ENABLE: &str = "\
Examples:
  tidemark device enable acme pump-1

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"enabled\":true}";
const DISABLE: &str = "\
Examples:
  tidemark device disable acme pump-1

The connections of the device end. At an edge, that happens as soon as the link has carried the change.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"disabled\":true}";
const DELETE: &str = "\
Examples:
  tidemark device delete acme pump-1

There is no confirmation. The messages of the device stay in their topics.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"deleted\":true}";

#[derive(Debug, Subcommand)]
pub(crate) enum DeviceCommand {
    /// Registers a device, and prints its password
    #[command(after_help = CREATE)]
    Create {
        #[command(flatten)]
        named: Named,
        /// A gateway that may act for the device; may be repeated
        #[arg(long, value_name = "GATEWAY", value_parser = id)]
        via: Vec<String>,
        /// The edge at which the device logs in [default: the tenant's first]
        #[arg(long)]
        edge: Option<String>,
    },
    /// Lets a device log in at another edge of its tenant
    #[command(after_help = MOVE)]
    Move {
        #[command(flatten)]
        named: Named,
        /// The edge
        edge: String,
    },
    Import(Import),
    /// Lists the devices of a tenant with their last contact
    #[command(after_help = LIST)]
    List {
        /// The tenant's id
        #[arg(value_parser = id)]
        tenant: String,
        #[command(flatten)]
        access: Access,
    },
    Command(Send),
    /// Gives a device a new password, and prints it
    #[command(after_help = PASSWORD)]
    Password(Named),
    /// Locks a device out
    #[command(after_help = DISABLE)]
    Disable(Named),
    /// Lets a disabled device log in again
    #[command(after_help = ENABLE)]
    Enable(Named),
    /// Deletes a device with its credentials
    #[command(after_help = DELETE)]
    Delete(Named),
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The tenant's id
    #[arg(value_parser = id)]
    pub(super) tenant: String,
    /// The device's id
    #[arg(value_parser = id)]
    pub(super) device: String,
    #[command(flatten)]
    pub(super) access: Access,
}

impl DeviceCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create { named, via, edge } => named.give_password(Some((via, edge))),
            Self::Move { named: Named { tenant, device, access }, edge } => {
                let registry = access.connect()?;
                registry.require_edge(&tenant, &edge)?;
                registry
                    .edit(["devices", &tenant, &device], &[], &mut |spec| spec["ext"]["edge"] = edge.clone().into())?;
                registry.report(&tenant, Some(&device), "moved")
            }
            Self::Password(named) => named.give_password(None),
            Self::Import(import) => import.run(),
            Self::Command(send) => send.run(),
            Self::List { tenant, access } => list(&tenant, &access),
            Self::Disable(named) => named.change("disabled"),
            Self::Enable(named) => named.change("enabled"),
            Self::Delete(named) => named.change("deleted"),
        }
    }
}

impl Named {
    /// A new device has its gateways and its edge.
    fn give_password(&self, new: Option<(Vec<String>, Option<String>)>) -> Result<(), Failure> {
        let (Self { tenant, device, access }, (password, secret)) = (self, generate_password().map_err(Failure::new)?);
        let (registry, mut credential) = (access.connect()?, password_credential(&auth_id(device), secret));
        if let Some((via, edge)) = new {
            for gateway in
                via.iter().filter(|id| registry.call("GET", ["devices", tenant, id], &[], &Value::Null).is_err())
            {
                output::note(&format!("The gateway {gateway} is not registered yet."));
            }
            let mut entry = json!([{"id": device, "device": {"via": (!via.is_empty()).then_some(via)}, "credentials": [credential]}]);
            if let Some(edge) = edge {
                registry.require_edge(tenant, &edge)?;
                entry[0]["device"]["ext"]["edge"] = edge.into();
            }
            registry.call("POST", ["imports", tenant, ""], &[], &entry)?;
        } else {
            registry.edit(["credentials", tenant, device], &[], &mut |all| {
                let Value::Array(all) = all else { return };
                if let Some(earlier) = all.extract_if(.., |one| one["type"] == "hashed-password").last() {
                    credential["auth-id"] = earlier["auth-id"].clone();
                }
                all.push(credential.clone());
            })?;
        }
        let user = format!("{}@{tenant}", cell(&credential["auth-id"]));
        output::note(&format!("The device logs in as {user}. Its password cannot be shown again."));
        Ok(output::result(
            registry.json,
            &json!({"tenant": tenant, "device": device, "user": user, "password": password}),
            &password,
        )?)
    }

    fn change(&self, state: &str) -> Result<(), Failure> {
        let (registry, path) = (self.access.connect()?, ["devices", &self.tenant, &self.device]);
        match state {
            "deleted" => drop(registry.call("DELETE", path, &[], &Value::Null)?),
            _ => registry.edit(path, &[], &mut |spec| spec["enabled"] = (state == "enabled").into())?,
        }
        registry.report(&self.tenant, Some(&self.device), state)
    }
}

fn list(tenant: &str, access: &Access) -> Result<(), Failure> {
    let registry = access.connect()?;
    let devices = registry.list(Some(tenant))?;
    let edges = std::collections::BTreeSet::from_iter(devices.iter().filter_map(|one| one["edge"].as_str()));
    if devices.is_empty() {
        output::note(&format!("The tenant has no devices. `tidemark device create {tenant} NAME` adds one."));
    } else if !edges.is_empty() {
        let edges = Vec::from_iter(edges).join(" or ");
        output::note(&format!(
            "The devices log in at the edge {edges}. The same command shows their last contact there."
        ));
    }
    let row = |one: Value| (one.clone(), ["id", "enabled", "last-contact", "via"].map(|name| cell(&one[name])));
    Ok(output::list(registry.json, ["DEVICE", "ENABLED", "LAST-CONTACT", "VIA"], devices.into_iter().map(row))?)
}
