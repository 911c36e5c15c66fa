//! A position as an option has it. Another option may name the zone of its date.

use std::str::FromStr;

use tidemark_client::Bound;
use tidemark_query::{Query, position::Position};

#[derive(Debug, Clone)]
pub(crate) struct WrittenPosition {
    text: String,
    /// Its date is in UTC unless it names a zone.
    pub position: Position,
}

impl FromStr for WrittenPosition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self { position: text.parse()?, text: text.to_owned() })
    }
}

impl WrittenPosition {
    pub(crate) fn of(&self, query: &Query) -> Position {
        self.position.in_zone(&self.text, query.zone())
    }

    pub(crate) fn bound(&self, query: &Query, now_ms: i64) -> Bound {
        self.of(query).bound(now_ms)
    }
}
