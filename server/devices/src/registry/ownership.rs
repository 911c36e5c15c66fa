//! What a tenant's row says about its users and its sites, and what an earlier tenant has left at a site.
//!
//! From level 3 on, a tenant's row can have these members, and the registry these rows:
//!
//! ```text
//! "administrators":[…]   those after "user"           "edges":[…]      those after "edge"
//! "former-edges":[…]     their copies stay its own    "inherits":true  it has an earlier tenant's records
//! "sets-retention":true  see `Tenancy`                "quota":[…]      only in an edge's copy: the two rates
//! "clashes":[…]          these of its edges have records of their own under its id, which its users do not get
//!
//! r/TENANT/EDGE   {"v":0,"uid":…,"purges":…}  a deleted tenant may have records at this edge; the edge gets it if it must purge
//! r/TENANT/                                   the same for its prefix in this cluster
//! g/TENANT/EDGE   UID                         at the edge: it has purged them
//! q/TENANT        [RATE,RATE]                 at the edge: the quotas that it has taken from the core
//! ```

use serde_json::Value;
use tidemark_client::wire::tenancy::{Part, Tenancy};

use super::{DEVICE, Tenant, View};
use crate::{
    config::TopicTemplate,
    schema::{is_enabled, items, parse, remove, text},
};

pub(crate) const REMAINS: &str = "r/";
pub(super) const PURGED: &str = "g/";
pub(super) const QUOTA: &str = "q/";
pub(crate) const FORMER_EDGES: &str = "former-edges";
pub(crate) const CLASHES: &str = "clashes";
pub(crate) const INHERITS: &str = "inherits";
pub(crate) const SETS_RETENTION: &str = "sets-retention";

/// A list in a tenant's row. Its first entry has a member of its own, because earlier releases know only that one.
#[derive(Clone, Copy)]
pub(crate) struct List(&'static str, &'static str);

pub(crate) const ADMINISTRATORS: List = List("user", "administrators");
pub(crate) const EDGES: List = List("edge", "edges");

impl List {
    pub fn read(self, row: &Value) -> Vec<&str> {
        row[self.0].as_str().into_iter().chain(items(&row[self.1]).iter().map(text)).collect()
    }

    pub fn write(self, row: &mut Value, all: &[String]) {
        self.clear(row);
        if let Some((first, rest)) = all.split_first() {
            row[self.0] = first.as_str().into();
            if !rest.is_empty() {
                row[self.1] = rest.into();
            }
        }
    }

    pub fn clear(self, row: &mut Value) {
        remove(row, self.0);
        remove(row, self.1);
    }
}

/// A site at which a deleted tenant may have records.
#[derive(Clone)]
pub(crate) struct Remains {
    pub tenant: String,
    pub edge: String,
    pub uid: String,
    /// Whether an operator has asked for their removal.
    pub purges: bool,
}

impl Remains {
    pub fn key(&self) -> String {
        format!("{REMAINS}{}/{}", self.tenant, self.edge)
    }

    /// Returns those of one tenant, or of all for an empty id.
    pub fn all(rows: &super::PackedRows, id: &str) -> Vec<Self> {
        let read = |(path, row): (String, bytes::Bytes)| {
            let (tenant, edge) = path.split_once('/').filter(|(tenant, _)| id.is_empty() || *tenant == id)?;
            let row = parse(&row)?;
            Some(Self {
                tenant: tenant.into(),
                edge: edge.into(),
                uid: text(&row["uid"]).into(),
                purges: row["purges"] == true,
            })
        };
        rows.under(REMAINS).filter_map(read).collect()
    }

    pub fn row(&self) -> (String, Option<bytes::Bytes>) {
        (self.key(), super::encode(serde_json::json!({"uid": self.uid, "purges": self.purges})))
    }
}

/// Returns the parts that a tenant's devices may ever have had: also with plain MQTT, and also without its sites.
pub(crate) fn possible_parts_of_devices(tenancy: &Tenancy) -> Vec<Part> {
    let widest = Tenancy { has_plain_mqtt: true, ..tenancy.clone() };
    [widest.of_devices(), Tenancy { sites: Vec::new(), ..widest }.of_devices()].concat()
}

impl Tenant {
    pub(crate) fn administrators(&self) -> Vec<&str> {
        ADMINISTRATORS.read(&self.row)
    }

    pub(crate) fn edges(&self) -> Vec<&str> {
        EDGES.read(&self.row)
    }

    pub(crate) fn clashes(&self) -> Vec<&str> {
        items(&self.row[CLASHES]).iter().map(text).collect()
    }

    /// Returns the edge at which a device logs in: the one that its `ext.edge` names, or else the tenant's first.
    pub(crate) fn edge_of(&self, device: &Value) -> Option<&str> {
        let named = items(&self.row[EDGES.1]).iter().find(|edge| **edge == device["ext"]["edge"]);
        named.map(text).or(self.edge())
    }

    pub(crate) fn tenancy(&self, topics: &TopicTemplate) -> Tenancy {
        let former = items(&self.row[FORMER_EDGES]).iter().map(text);
        let sites = self.edges().into_iter().chain(former).filter(|edge| !self.clashes().contains(edge));
        Tenancy {
            name: self.id.clone(),
            is_enabled: is_enabled(self.spec()),
            administrators: self.administrators().into_iter().map(str::to_owned).collect(),
            sites: sites.map(str::to_owned).collect(),
            device_prefix: topics.own_prefix(),
            has_plain_mqtt: self.has_plain_mqtt(),
            sets_retention: self.row[SETS_RETENTION] == true,
        }
    }
}

impl View<'_> {
    /// Like [`Tenant::edge_of`], by the device's id.
    pub fn edge_of<'t>(&self, tenant: &'t Tenant, device: &str) -> Option<&'t str> {
        match tenant.row[EDGES.1].is_null() {
            true => tenant.edge(),
            false => tenant.edge_of(&self.spec(&tenant.key(DEVICE, device)).unwrap_or_default()),
        }
    }
}
