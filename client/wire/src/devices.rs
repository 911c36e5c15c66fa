//! The request with which the command line manages tenants and devices, and the topics of the registry. Brokers announce
//! the request as they do those of [`crate::mirror`].

use bytes::Bytes;
use kafka_protocol::protocol::Request;

use crate::own_message::{exchanges, fields};

/// The topic with the tenants, devices and credentials of a site.
pub const REGISTRY_TOPIC: &str = "__tidemark_devices";
/// The topic in which an edge gets those that its core has registered for it.
pub const CORE_REGISTRY_TOPIC: &str = "__tidemark_core_devices";

fields! {
    /// A parameter of a query, or a header.
    Parameter {
        /// The name.
        name: String,
        /// The value.
        value: String,
    }

    /// A call of the management API, in the terms of HTTP. Any broker handles it.
    ManageDevicesRequest {
        /// `GET`, `POST`, `PUT` or `DELETE`.
        method: String,
        /// `tenants`, `devices`, `credentials`, `imports` or `commands`.
        resource: String,
        /// The tenant, or nothing.
        tenant: String,
        /// The device, or nothing.
        device: String,
        /// The query, `if-match` and `content-type`.
        parameters: Vec<Parameter>,
        /// The body.
        body: Bytes,
    }

    /// The response to ManageDevices.
    ManageDevicesResponse {
        /// CLUSTER_AUTHORIZATION_FAILED if the caller lacks a permission, and otherwise 0.
        error_code: i16,
        /// The status of HTTP.
        status: i16,
        /// The headers, in lower case.
        headers: Vec<Parameter>,
        /// The body. That of an error is a JSON object with the member `error`.
        body: Bytes,
    }
}

exchanges! {
    30090 "ManageDevices": ManageDevicesRequest => ManageDevicesResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(ManageDevicesRequest::KEY, 0, 0)];

impl Parameter {
    /// Creates a parameter.
    pub fn new(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned() }
    }

    /// Returns the first value with a name.
    pub fn find<'a>(all: &'a [Self], name: &str) -> Option<&'a str> {
        all.iter().find(|one| one.name == name).map(|one| one.value.as_str())
    }
}
