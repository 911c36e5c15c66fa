//! The format of the values, as a query names it.

use prost_reflect::MessageDescriptor;

use super::proto_files::{compile_bundle, find_message};
use crate::{Clauses, QueryError};

#[derive(Debug, Clone)]
pub(crate) enum Payload {
    Cbor,
    SenMl,
    Sparkplug,
    Protobuf(MessageDescriptor),
}

impl Payload {
    pub fn parse(clauses: &Clauses) -> Result<Option<Self>, QueryError> {
        let (format, message) =
            (clauses.get("payload").map(|name| name.trim().to_ascii_lowercase()), clauses.get("proto-message"));
        Ok(Some(match (format.as_deref(), clauses.get("proto")) {
            (None | Some("protobuf"), Some(bundle)) => {
                let file = compile_bundle(bundle).map_err(|cause| clauses.mistake("proto", cause))?;
                Self::Protobuf(find_message(&file, message).map_err(|cause| clauses.mistake("proto-message", cause))?)
            }
            (_, Some(_)) => return Err(clauses.mistake("payload", "with a .proto file, the payload is protobuf")),
            _ if message.is_some() => {
                return Err(clauses.mistake("proto", "the name of a message needs its .proto file"));
            }
            (None, _) => return Ok(None),
            (Some("cbor"), _) => Self::Cbor,
            (Some("senml"), _) => Self::SenMl,
            (Some("sparkplug"), _) => Self::Sparkplug,
            _ => {
                let formats = "the formats are cbor, senml and sparkplug; Protobuf needs its .proto file or a schema registry instead";
                return Err(clauses.mistake("payload", formats));
            }
        }))
    }
}
