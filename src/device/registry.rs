//! Calls the management API over a Kafka connection. The calls block, because the commands do one thing at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use serde_json::Value;
use tidemark_client::{
    Client, ClientError,
    wire::devices::{ManageDevicesRequest, ManageDevicesResponse, Parameter},
};
use tidemark_link::{Operator, settings::StoredDocument};
use tokio::runtime::{Builder, Runtime};

pub(super) use crate::output::cell;
use crate::{connect::Bootstrap, failure::Failure, output};

pub(super) const RESPONSE_WAIT: Duration = Duration::from_secs(90);
const PAGE_SIZE: usize = 5000;
/// The request for one device costs about as much as this many rows of a list.
const ROWS_PER_LOOKUP: u64 = 50;

/// The options of every command.
#[derive(Debug, Args)]
pub(crate) struct Access {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(super) struct Registry {
    runtime: Runtime,
    client: Client,
    pub json: bool,
}

/// The resource, the tenant and the device.
pub(super) type Path<'a> = [&'a str; 3];

impl Access {
    pub(super) fn connect(&self) -> Result<Registry, Failure> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(self.bootstrap.client())?;
        Ok(Registry { runtime, client, json: self.json })
    }
}

/// Returns a tenant's ACLs on MQTT filters, or `None` if it has never had one. `edit` changes them first.
pub(crate) fn mqtt_acls(
    bootstrap: &Bootstrap,
    tenant: &str,
    edit: Option<AclEdit<'_>>,
) -> Result<Option<Vec<Value>>, Failure> {
    let (registry, path) = (Access { json: false, bootstrap: bootstrap.clone() }.connect()?, ["tenants", tenant, ""]);
    let (spec, acls) = (body_of(&registry.call("GET", path, &[], &Value::Null)?), |spec: &Value| {
        spec["ext"]["mqtt-acls"].as_array().cloned()
    });
    if spec["ext"]["plain-mqtt"] != true {
        let cause = format!("the devices of {tenant} use Hono's topics, which confine them already");
        return Err(Failure::new(cause).next(format!("`tidemark tenant set {tenant} --plain-mqtt` changes that")));
    }
    let (mut current, Some(edit)) = (None, edit) else { return Ok(acls(&spec)) };
    registry.edit(path, &[], &mut |spec| {
        current = acls(spec);
        edit(&mut current);
        spec["ext"]["mqtt-acls"] = current.clone().into();
    })?;
    registry.note_edge(tenant);
    Ok(current)
}

type AclEdit<'a> = &'a mut dyn FnMut(&mut Option<Vec<Value>>);

/// An empty id would stand for all, or for a generated one.
pub(super) fn id(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("the id is empty") } else { Ok(text.to_owned()) }
}

pub(super) fn body_of(response: &ManageDevicesResponse) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_default()
}

pub(super) fn accepted(response: ManageDevicesResponse) -> Result<ManageDevicesResponse, Failure> {
    if response.status < 300 { Ok(response) } else { Err(Failure::new(cell(&body_of(&response)["error"]))) }
}

impl Registry {
    /// Returns the documents of settings that the core has for its sites.
    pub fn documents(&self) -> Result<BTreeMap<String, StoredDocument>, Failure> {
        Ok(self.runtime.block_on(Operator(self.client.clone()).documents())?)
    }

    pub fn exchange(
        &self,
        method: &str,
        path: Path<'_>,
        parameters: &[(&str, Option<&str>)],
        body: Vec<u8>,
        wait: Duration,
    ) -> Result<ManageDevicesResponse, Failure> {
        let [resource, tenant, device] = path.map(str::to_owned);
        let parameters = parameters.iter().filter_map(|(name, value)| Some(Parameter::new(name, (*value)?))).collect();
        let request =
            ManageDevicesRequest { method: method.to_owned(), resource, tenant, device, parameters, body: body.into() };
        let send = || self.runtime.block_on(self.client.admin().manage_devices(&request, wait));
        match send() {
            // The client asks another broker next.
            Err(ClientError::Disconnected { .. }) if method == "GET" => Ok(send()?),
            response => Ok(response?),
        }
    }

    pub fn call(
        &self,
        method: &str,
        path: Path<'_>,
        parameters: &[(&str, Option<&str>)],
        body: &Value,
    ) -> Result<ManageDevicesResponse, Failure> {
        let parameters = [parameters, &[("content-type", Some("application/json"))]].concat();
        let response = accepted(self.exchange(method, path, &parameters, body.to_string().into(), RESPONSE_WAIT)?)?;
        if let Some(text) = Parameter::find(&response.headers, "warning").and_then(|own| own.split('"').nth(1)) {
            output::note(&format!("Note that {text}."));
        }
        Ok(response)
    }

    pub fn lacks_password(&self, user: &str) -> bool {
        self.runtime
            .block_on(self.client.admin().describe_scram_credentials())
            .is_ok_and(|all| all.iter().all(|one| one.user != user))
    }

    /// Replaces a thing with a changed copy, unless somebody else changes it meanwhile.
    pub fn edit(
        &self,
        path: Path<'_>,
        parameters: &[(&str, Option<&str>)],
        edit: &mut dyn FnMut(&mut Value),
    ) -> Result<(), Failure> {
        let current = self.call("GET", path, &[], &Value::Null)?;
        let (mut value, version) = (body_of(&current), [("if-match", Parameter::find(&current.headers, "etag"))]);
        edit(&mut value);
        self.call("PUT", path, &[parameters, &version].concat(), &value).map(drop)
    }

    /// Returns the devices of a tenant, or else the tenants.
    pub fn list(&self, tenant: Option<&str>) -> Result<Vec<Value>, Failure> {
        let (path, mut all) = (tenant.map_or(["tenants", "", ""], |tenant| ["devices", tenant, ""]), Vec::new());
        loop {
            let [size, page] = [PAGE_SIZE, all.len() / PAGE_SIZE].map(|number| number.to_string());
            let parameters = [("details", Some("true")), ("pageSize", Some(&size)), ("pageOffset", Some(&page))];
            let response = self.exchange("GET", path, &parameters, Vec::new(), RESPONSE_WAIT)?;
            if response.status == 404 {
                // An empty list and a missing tenant have the same status.
                return tenant
                    .map(|tenant| self.call("GET", ["tenants", tenant, ""], &[], &Value::Null))
                    .transpose()
                    .map(|_| all);
            }
            let before = all.len();
            all.append(body_of(&accepted(response)?)["result"].as_array_mut().unwrap_or(&mut Vec::new()));
            if all.len() < before + PAGE_SIZE {
                return Ok(all);
            }
        }
    }

    /// Returns those of the ids that a tenant has. A few are looked up, so that a large fleet is not listed for them.
    pub fn existing(&self, tenant: &str, mut ids: BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
        let get = |device: &str| {
            let response = self.exchange("GET", ["devices", tenant, device], &[], Vec::new(), RESPONSE_WAIT)?;
            (response.status != 404).then(|| accepted(response)).transpose()
        };
        let total = get("")?.and_then(|page| body_of(&page)["total"].as_u64()).unwrap_or(0);
        if total <= ids.len() as u64 * ROWS_PER_LOOKUP {
            return Ok(self.list(Some(tenant))?.iter().filter_map(|device| ids.take(&cell(&device["id"]))).collect());
        }
        ids.into_iter().filter_map(|id| get(&id).map(|found| found.map(|_| id)).transpose()).collect()
    }

    /// A device that names another edge would log in at the tenant's first.
    pub fn require_edge(&self, tenant: &str, edge: &str) -> Result<(), Failure> {
        let has_edge = |own: &Value| own["edges"].as_array().is_some_and(|all| all.iter().any(|one| one == edge));
        self.list(None)?.iter().any(|own| own["id"] == tenant && has_edge(own)).then_some(()).ok_or_else(|| {
            Failure::new(format!("{edge} is not an edge of the tenant {tenant}"))
                .next(format!("`tidemark tenant set {tenant} --add-edge {edge}` adds it"))
        })
    }

    fn note_edge(&self, tenant: &str) {
        let tenants = self.list(None).unwrap_or_default();
        if let Some(own) = tenants.iter().find(|one| one["id"] == tenant && one["edge"].is_string()) {
            let edge = cell(own.get("edges").unwrap_or(&own["edge"]));
            output::note(&format!(
                "The change takes effect at {edge} when its link has carried it; `tidemark edge list` shows the link."
            ));
        }
    }

    /// Prints that something was added, changed or deleted.
    pub fn report(&self, tenant: &str, device: Option<&str>, done: &str) -> Result<(), Failure> {
        self.note_edge(tenant);
        let mut line = Value::Null;
        line["tenant"] = tenant.into();
        device.into_iter().for_each(|device| line["device"] = device.into());
        line[done] = true.into();
        Ok(output::result(
            self.json,
            &line,
            &device.map_or(format!("tenant {tenant} {done}"), |device| format!("device {device} {done}")),
        )?)
    }
}
