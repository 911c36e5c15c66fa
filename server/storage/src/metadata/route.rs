//! A route, which copies the matching records of one topic into another. The program that assembles the process runs it.

use tidemark_wire::{
    own_topics::{ROUTE_STATE, is_reserved},
    topic_pattern,
};
use uuid::Uuid;

use super::{FieldReader, FieldWriter};

/// The beginning of the name of each route's state topic.
pub const ROUTE_STATE_PREFIX: &str = ROUTE_STATE.name;

/// The name of a topic, and the id that it had when the route was added.
pub type RouteTopic = (String, Uuid);

/// The definition of a route. It never changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Route {
    /// The topic that is read, or a pattern with a nil id.
    pub source: RouteTopic,
    /// The topic that is written.
    pub target: RouteTopic,
    /// The compacted topic with the route's positions. Its leader runs the route, and its name is the transactional id.
    pub state: RouteTopic,
    /// The text of `where`.
    pub condition: Option<String>,
    /// The text of `select`.
    pub columns: Option<String>,
    /// The topic with the schemas of Avro records.
    pub schemas_topic: Option<String>,
    /// The first offset of each partition of the source.
    pub starts: Vec<i64>,
    /// The creator, whose permissions the route has.
    pub principal: String,
    /// The creator's address, because an ACL can name a host.
    pub address: String,
    /// Whether the creator had a SCRAM credential. The route then ends with it.
    pub has_password: bool,
    /// The further clauses of the query by their names.
    pub options: Vec<(String, String)>,
}

impl Route {
    #[doc(hidden)]
    pub fn has_pattern(&self) -> bool {
        topic_pattern::is_pattern(&self.source.0)
    }

    /// Whether its source is a topic, or a pattern that matches it.
    #[doc(hidden)]
    pub fn reads(&self, topic: &str) -> bool {
        topic_pattern::matches(&self.source.0, topic) && !is_reserved(topic)
    }

    /// Returns the topic with the schemas, without the context that may follow its name.
    #[doc(hidden)]
    pub fn topic_with_schemas(&self) -> Option<&str> {
        self.schemas_topic.as_ref()?.split(':').next()
    }
    pub(super) fn write(&self, out: &mut FieldWriter) {
        for (name, id) in [&self.source, &self.target, &self.state] {
            out.text(name);
            out.uuid(id);
        }
        [&self.condition, &self.columns, &self.schemas_topic]
            .into_iter()
            .for_each(|text| out.optional_text(text.as_deref()));
        out.list(&self.starts, |out, offset| out.long(*offset));
        out.text(&self.principal);
        out.text(&self.address);
        out.flag(self.has_password);
        if !self.options.is_empty() {
            out.list(&self.options, |out, (name, text)| [name, text].into_iter().for_each(|text| out.text(text)));
        }
    }

    pub(super) fn read(body: &mut FieldReader, version: u8) -> Option<Self> {
        let mut topic = || Some((body.text()?, body.uuid()?));
        let (source, target, state) = (topic()?, topic()?, topic()?);
        let (condition, columns, schemas_topic) = (body.optional_text()?, body.optional_text()?, body.optional_text()?);
        let starts = body.list(size_of::<i64>(), FieldReader::long)?;
        let (principal, address, has_password) = (body.text()?, body.text()?, body.flag()?);
        let options = if version == 0 { Vec::new() } else { body.list(4, |body| Some((body.text()?, body.text()?)))? };
        Some(Self {
            options,
            source,
            target,
            state,
            condition,
            columns,
            schemas_topic,
            starts,
            principal,
            address,
            has_password,
        })
    }
}
