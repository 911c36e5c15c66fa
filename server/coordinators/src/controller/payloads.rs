//! Checks what a topic says about its payloads, so that no reader meets settings that it cannot follow.

use std::collections::BTreeMap;

use tidemark_wire::payload::{FORMAT, PROTO, PayloadSettings};

use super::{controller::Controller, error::ControllerError, features};
use crate::metadata::{Format, Image};

/// A text of Kafka's protocol has up to 32,767 bytes.
const PROTO_BYTES_MAX: usize = 32_000;

impl Controller {
    /// Checks the settings that a topic will have, unless they stay as they are.
    pub(super) fn check_payloads(
        &self,
        image: &Image,
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
    ) -> Result<(), ControllerError> {
        let [before, after] =
            [before, after].map(|all| PayloadSettings::from_fn(|key| all.get(key).map(String::as_str)));
        if after == before || after.is_empty() {
            return Ok(());
        }
        // A mirror leaves out an invalid setting, and would stop at any other error.
        features::require(image, Format::Indexes)
            .map_err(|error| ControllerError::InvalidConfig(format!("{FORMAT}: {error}")))?;
        if after.proto.len() > PROTO_BYTES_MAX || after.proto_message.len() > PROTO_BYTES_MAX {
            return Err(ControllerError::InvalidConfig(format!("{PROTO} has at most {PROTO_BYTES_MAX} bytes.")));
        }
        (self.config.open_clock)(&after)
            .map(drop)
            .map_err(|cause| ControllerError::InvalidConfig(format!("Invalid value for {cause}")))
    }
}
