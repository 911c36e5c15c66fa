//! The fields of Sparkplug B that are read. Nested messages stay bytes until their turn, which bounds the memory.

use bytes::Bytes;
use prost::Message;

#[derive(Message)]
pub(super) struct Payload {
    #[prost(uint64, optional, tag = "1")]
    pub timestamp: Option<u64>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub metrics: Vec<Bytes>,
    #[prost(uint64, optional, tag = "3")]
    pub seq: Option<u64>,
    #[prost(string, optional, tag = "4")]
    pub uuid: Option<String>,
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub body: Option<Bytes>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(uint64, optional, tag = "2")]
    pub alias: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub timestamp: Option<u64>,
    #[prost(uint32, optional, tag = "4")]
    pub datatype: Option<u32>,
    #[prost(bool, optional, tag = "5")]
    pub is_historical: Option<bool>,
    #[prost(bool, optional, tag = "7")]
    pub is_null: Option<bool>,
    #[prost(bytes = "bytes", optional, tag = "9")]
    pub properties: Option<Bytes>,
    #[prost(uint64, optional, tag = "10")]
    pub int: Option<u64>,
    #[prost(uint64, optional, tag = "11")]
    pub long: Option<u64>,
    #[prost(float, optional, tag = "12")]
    pub float: Option<f32>,
    #[prost(double, optional, tag = "13")]
    pub double: Option<f64>,
    #[prost(bool, optional, tag = "14")]
    pub boolean: Option<bool>,
    #[prost(string, optional, tag = "15")]
    pub text: Option<String>,
    #[prost(bytes = "bytes", optional, tag = "16")]
    pub bytes: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "17")]
    pub data_set: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "18")]
    pub template: Option<Bytes>,
}

#[derive(Message)]
pub(super) struct Template {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub metrics: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub parameters: Vec<Bytes>,
}

/// What a parameter of a template has besides its [`Setting`].
#[derive(Message)]
pub(super) struct Parameter {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, optional, tag = "2")]
    pub datatype: Option<u32>,
}

#[derive(Message)]
pub(super) struct DataSet {
    #[prost(string, repeated, tag = "2")]
    pub columns: Vec<String>,
    #[prost(uint32, repeated, tag = "3")]
    pub types: Vec<u32>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub rows: Vec<Bytes>,
}

/// A row of a data set, or a list of sets of properties.
#[derive(Message)]
pub(super) struct List {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub items: Vec<Bytes>,
}

/// A cell of a data set. Metrics and properties have the same choices under other numbers.
#[derive(Message)]
pub(super) struct Scalar {
    #[prost(uint64, optional, tag = "1")]
    pub int: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    pub long: Option<u64>,
    #[prost(float, optional, tag = "3")]
    pub float: Option<f32>,
    #[prost(double, optional, tag = "4")]
    pub double: Option<f64>,
    #[prost(bool, optional, tag = "5")]
    pub boolean: Option<bool>,
    #[prost(string, optional, tag = "6")]
    pub text: Option<String>,
}

#[derive(Message)]
pub(super) struct Properties {
    #[prost(string, repeated, tag = "1")]
    pub keys: Vec<String>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub values: Vec<Bytes>,
}

/// What a property has besides its [`Setting`].
#[derive(Message)]
pub(super) struct Property {
    #[prost(uint32, optional, tag = "1")]
    pub datatype: Option<u32>,
    #[prost(bytes = "bytes", optional, tag = "9")]
    pub set: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "10")]
    pub sets: Option<Bytes>,
}

/// The value in a property or a parameter.
#[derive(Message)]
pub(super) struct Setting {
    #[prost(uint64, optional, tag = "3")]
    pub int: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub long: Option<u64>,
    #[prost(float, optional, tag = "5")]
    pub float: Option<f32>,
    #[prost(double, optional, tag = "6")]
    pub double: Option<f64>,
    #[prost(bool, optional, tag = "7")]
    pub boolean: Option<bool>,
    #[prost(string, optional, tag = "8")]
    pub text: Option<String>,
}
