//! The counters of a session, and its links.

use std::collections::BTreeMap;

use super::{incoming::Incoming, outgoing::Outgoing};
use crate::{
    links::Unsettled,
    router::OwnNode,
    value::{Field, code},
};

/// Credit and the broker's pauses in reading limit a sender, so the windows need not.
pub(super) const WINDOW: u32 = i32::MAX as u32;

/// A channel and a handle.
pub(super) type Place = (u16, u32);

#[derive(Default)]
pub(super) struct Session {
    pub next_incoming_id: u32,
    pub next_outgoing_id: u32,
    /// How many more transfer frames the client takes.
    pub remote_window: u32,
    pub next_delivery_id: u32,
    /// The handle of the link whose message is partly sent. Some clients need its frames in a row.
    pub sending: Option<u32>,
    /// The newest delivery that was unsettled when its link ended.
    pub abandoned: Option<u32>,
    /// The messages that the client has, by their delivery ids, each with the handle of its link.
    pub unsettled: BTreeMap<u32, (u32, Unsettled)>,
}

pub(super) struct Link {
    /// It tells the link from earlier ones in the same place.
    pub serial: u64,
    pub delivery_count: u32,
    pub role: Role,
    pub node: Option<OwnNode>,
}

pub(super) enum Role {
    Incoming(Incoming),
    Outgoing(Outgoing),
    /// The broker has sent its detach, and ignores the link until the client's.
    Detached,
}

impl Session {
    /// `link` has the handle, the delivery count, the credit, and whether a drain has ended.
    pub fn write_flow(&self, channel: u16, link: Option<(u32, u32, u32, bool)>, out: &mut Vec<u8>) {
        let mut fields = [Field::Null; 9];
        fields[..4].copy_from_slice(&[self.next_incoming_id, WINDOW, self.next_outgoing_id, WINDOW].map(Field::UInt));
        if let Some((handle, count, credit, drain)) = link {
            fields[4..7].copy_from_slice(&[handle, count, credit].map(Field::UInt));
            fields[8] = Field::Bool(drain);
        }
        Field::Composite(code::FLOW, &fields).write_frame(channel, &[], out);
    }
}
