//! AlterAccess, a Tidemark request that stores a tenant in the metadata, or ends a user's logins. The controller handles it.

use kafka_protocol::protocol::Request;
use tidemark_wire::{
    controller_response::{ControllerResponse, NOT_CONTROLLER},
    own_message::{exchanges, fields},
    tenancy::Tenancy,
};

/// Ends all connections of the user `name`. It needs what a change of that user's password needs.
pub const LOG_OUT: i8 = 0;
/// Adds or changes the tenant `name`. Only the registry of devices may ask for this and the next.
pub const SET_TENANT: i8 = 1;
/// Removes it with its members, and their ACLs and quotas.
pub const REMOVE_TENANT: i8 = 2;

fields! {
    /// Asks for one action. The fields after `name` are those of a `Tenancy`.
    AlterAccessRequest {
        /// One of the constants.
        action: i8,
        /// The user or the tenant.
        name: String,
        /// Whether the tenant's users may log in.
        is_enabled: bool,
        /// Its administrators.
        administrators: Vec<Name>,
        /// Its edges.
        sites: Vec<Name>,
        /// The beginning of its devices' topics.
        device_prefix: String,
        /// Whether it has a topic for plain MQTT.
        has_plain_mqtt: bool,
        /// Whether it chooses the retention of its devices' topics.
        sets_retention: bool,
    }

    /// A user or an edge.
    Name {
        /// The name.
        name: String,
    }

    /// The result.
    AlterAccessResponse {
        /// The error, or 0.
        error_code: i16,
        /// Its cause.
        error_message: Option<String>,
    }
}

exchanges! {
    30184 "AlterAccess": AlterAccessRequest => AlterAccessResponse;
}

/// Key, first and last version of the request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(AlterAccessRequest::KEY, 0, 0)];

impl AlterAccessRequest {
    pub fn setting(tenancy: Tenancy) -> Self {
        let Tenancy { name, is_enabled, administrators, sites, device_prefix, has_plain_mqtt, sets_retention } =
            tenancy;
        let [administrators, sites] =
            [administrators, sites].map(|all| all.into_iter().map(|name| Name { name }).collect());
        Self {
            action: SET_TENANT,
            name,
            is_enabled,
            administrators,
            sites,
            device_prefix,
            has_plain_mqtt,
            sets_retention,
        }
    }

    pub fn into_tenancy(self) -> Tenancy {
        let Self { name, is_enabled, administrators, sites, device_prefix, has_plain_mqtt, sets_retention, .. } = self;
        let [administrators, sites] = [administrators, sites].map(|all| all.into_iter().map(|one| one.name).collect());
        Tenancy { name, is_enabled, administrators, sites, device_prefix, has_plain_mqtt, sets_retention }
    }
}

impl ControllerResponse for AlterAccessResponse {
    fn is_not_controller(&self) -> bool {
        self.error_code == NOT_CONTROLLER
    }
}
