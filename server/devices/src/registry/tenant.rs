//! A tenant, and the keys of its rows.
//!
//! ```text
//! t/TENANT                    {"v":0,"etag":…,"spec":{…},"uid":…,"created":…,"user":…,"edge":…}
//! d/TENANT/UID/DEVICE         {"v":0,"etag":…,"spec":{…}}
//! c/TENANT/UID/DEVICE         {"v":0,"etag":…,"spec":[…]}
//! a/TENANT/UID/TYPE/AUTH-ID   DEVICE
//! x/TENANT/UID/               nothing; it marks a deleted tenant until its other rows are removed
//! ```
//!
//! `spec` is what the management API shows. UID is random, so deleting the tenant's row ends all the others at once.

use serde_json::Value;

use crate::schema::{is_enabled, items, text};

pub(crate) const TENANT: &str = "t/";
pub(crate) const DEVICE: &str = "d/";
pub(crate) const CREDENTIALS: &str = "c/";
pub(crate) const AUTH_ID: &str = "a/";
/// The member of a secret that has a pre-shared key.
pub(crate) const SEALED_KEY: &str = "sealed-key";
const WAIT_MAX_S: u64 = 60;

/// A protocol for devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adapter {
    /// `hono-http`.
    Http,
    /// `hono-mqtt`.
    Mqtt,
}

/// All protocols for devices. Released programs match on [`Adapter`], so that cannot get another variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdapterType {
    Http,
    Mqtt,
    Amqp,
}

impl AdapterType {
    pub fn of(adapter: Adapter) -> Self {
        if adapter == Adapter::Http { Self::Http } else { Self::Mqtt }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "hono-http",
            Self::Mqtt => "hono-mqtt",
            Self::Amqp => "hono-amqp",
        }
    }
}

/// One version of a tenant.
#[derive(Debug)]
pub struct Tenant {
    /// The id.
    pub id: String,
    /// `TENANT/UID/`. A tenant that is created again has another one.
    pub scope: String,
    pub(crate) row: Value,
    pub(crate) is_from_core: bool,
}

impl Tenant {
    pub(crate) const DELETED: &str = "x/";

    pub(crate) fn new(id: &str, row: Value, is_from_core: bool) -> Self {
        Self { id: id.to_owned(), scope: [id, "/", text(&row["uid"]), "/"].concat(), row, is_from_core }
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.row["spec"]
    }

    pub(crate) fn key(&self, kind: &str, rest: &str) -> String {
        [kind, &self.scope, rest].concat()
    }

    pub(crate) fn auth_key(&self, kind: &str, auth_id: &str) -> String {
        [AUTH_ID, &self.scope, kind, "/", auth_id].concat()
    }

    /// Returns the first of the edges at which the devices log in, unless they do so here.
    pub(crate) fn edge(&self) -> Option<&str> {
        self.row["edge"].as_str()
    }

    /// Returns a limit, unless it is missing or -1.
    pub(crate) fn limit(&self, section: &str, name: &str) -> Option<u64> {
        self.spec()[section][name].as_u64()
    }

    pub(crate) fn adapter(&self, adapter: AdapterType) -> &Value {
        items(&self.spec()["adapters"]).iter().find(|one| one["type"] == adapter.name()).unwrap_or(&Value::Null)
    }

    pub(crate) fn allows(&self, adapter: AdapterType) -> bool {
        is_enabled(self.spec()) && (self.spec()["adapters"].is_null() || self.adapter(adapter)["enabled"] == true)
    }

    pub(crate) fn is_open(&self, adapter: AdapterType) -> bool {
        self.adapter(adapter)["device-authentication-required"] == false
    }

    /// Returns how many seconds a device may wait for a command over HTTP.
    pub fn wait_max_s(&self) -> u64 {
        self.adapter(AdapterType::Http)["ext"]["max-ttd"]
            .as_u64()
            .or(self.limit("ext", "max-ttd"))
            .unwrap_or(WAIT_MAX_S)
    }

    /// Whether its devices get an ordinary MQTT broker instead of Hono's topics.
    pub fn has_plain_mqtt(&self) -> bool {
        self.spec()["ext"]["plain-mqtt"] == true
    }

    /// Returns the permission, the operation and the filter of each ACL that applies to a device's plain MQTT messages,
    /// or `None` if the tenant has never had one.
    pub fn mqtt_acls(&self, device: &str) -> Option<Vec<[&str; 3]>> {
        let own = self.spec()["ext"]["mqtt-acls"]
            .as_array()?
            .iter()
            .filter(|acl| acl["device"] == "*" || acl["device"] == device);
        Some(own.map(|acl| ["permission", "operation", "filter"].map(|name| text(&acl[name]))).collect())
    }

    /// Returns the topic of a tenant's plain MQTT messages.
    pub fn mqtt_topic(id: &str) -> String {
        crate::config::mqtt_topic(id)
    }

    /// Returns the name in [`Self::principal`].
    pub(crate) fn payer(id: &str) -> String {
        [tidemark_client::wire::tenancy::PAYER_PREFIX, id].concat()
    }

    /// Returns the principal whose quotas apply to the devices of a tenant.
    pub fn principal(id: &str) -> String {
        format!("User:{}", Self::payer(id))
    }
}
