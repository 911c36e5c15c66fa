//! The description of a request and its permissions, and helpers that build requests.

use std::{fmt::Debug, ops::RangeInclusive};

use bytes::Bytes;
use harness::{Connection, connection::decode_response, encode_request};
use kafka_protocol::protocol::{Request, StrBytes};

pub const ALL: i8 = 2;
pub const READ: i8 = 3;
pub const WRITE: i8 = 4;
pub const CREATE: i8 = 5;
pub const DELETE: i8 = 6;
pub const ALTER: i8 = 7;
pub const DESCRIBE: i8 = 8;
pub const CLUSTER_ACTION: i8 = 9;
pub const DESCRIBE_CONFIGS: i8 = 10;
pub const ALTER_CONFIGS: i8 = 11;
pub const IDEMPOTENT_WRITE: i8 = 12;

/// A resource's type and name.
pub type Resource = (i8, &'static str);

/// A topic with a record. The suite `edge` gives its prefix to an edge.
pub const TOPIC: Resource = (2, "other.orders");
/// A topic that never exists.
pub const MISSING_TOPIC: Resource = (2, "missing");
/// A consumer group without members that has committed an offset of [`TOPIC`].
pub const GROUP: Resource = (3, "billing");
/// A consumer group with one member that reads [`TOPIC`] under the consumer protocol.
pub const LIVE_GROUP: Resource = (3, "readers");
pub const CLUSTER: Resource = (4, "kafka-cluster");
/// A transactional id with an open transaction on [`TOPIC`].
pub const TRANSACTION: Resource = (5, "payments");

/// How a response shows that a permission is missing.
#[derive(Debug, Clone, Copy)]
pub enum Denial {
    Code(i16),
    /// The response leaves this name out.
    Hidden(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub struct Permission {
    pub operation: i8,
    pub resource: Resource,
    pub denial: Denial,
}

/// One request in several versions.
pub struct Case {
    pub api: &'static str,
    pub versions: RangeInclusive<i16>,
    pub needs: Vec<Permission>,
    encode: Box<dyn Fn(i16) -> Bytes>,
    decode: fn(Bytes, i16) -> String,
}

/// A case for all versions of a request. `fill` gets an empty request and the version.
pub fn case<R: Request<Response: Debug> + Default>(fill: impl Fn(&mut R, i16) + 'static) -> Case {
    Case {
        api: std::any::type_name::<R>().rsplit("::").next().unwrap().trim_end_matches("Request"),
        versions: R::VERSIONS.min..=R::VERSIONS.max,
        needs: Vec::new(),
        encode: Box::new(move |version| encode_request(&build(|request| fill(request, version)), version, 1)),
        decode: |bytes, version| {
            let (response, rest) = decode_response::<R>(bytes, version).unwrap();
            assert!(rest.is_empty(), "bytes follow {response:?}");
            format!("{response:?}")
        },
    }
}

impl Case {
    /// Adds a permission whose absence gives the usual error code of its resource type.
    pub fn needs(self, operation: i8, resource: Resource) -> Self {
        let code = match resource.0 {
            2 => 29,
            3 => 30,
            4 => 31,
            _ => 53,
        };
        self.needs_or(operation, resource, Denial::Code(code))
    }

    /// Adds a resource that the response lists only for a client that may describe it.
    pub fn lists(self, resource: Resource) -> Self {
        self.needs_or(DESCRIBE, resource, Denial::Hidden(resource.1))
    }

    pub fn needs_or(mut self, operation: i8, resource: Resource, denial: Denial) -> Self {
        self.needs.push(Permission { operation, resource, denial });
        self
    }

    pub fn since(self, version: i16) -> Self {
        Self { versions: version..=*self.versions.end(), ..self }
    }

    pub fn until(self, version: i16) -> Self {
        Self { versions: *self.versions.start()..=version, ..self }
    }

    /// Sends the request and returns the `Debug` text of the response.
    pub fn send(&self, connection: &mut Connection, version: i16) -> String {
        let response = connection.exchange(&(self.encode)(version)).unwrap();
        (self.decode)(response.unwrap_or_else(|| panic!("{} v{version} closed the connection", self.api)), version)
    }
}

/// All error codes in the `Debug` text of a response.
pub fn error_codes(response: &str) -> Vec<i16> {
    response.split("error_code: ").skip(1).map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap()).collect()
}

pub fn build<T: Default>(fill: impl FnOnce(&mut T)) -> T {
    let mut value = T::default();
    fill(&mut value);
    value
}

/// Appends a default element to a list of a request.
pub fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    list.last_mut().unwrap()
}

pub fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}
