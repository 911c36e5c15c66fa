//! What the writer of Iceberg tables needs to know about this broker.

use std::sync::Weak;

use tidemark_jobs::While;
use tidemark_wire::route_sources::RouteSources;

use super::LocalState;
use crate::{
    api::TableHost,
    metadata::{Image, Table, Topic, TopicSettings},
};

#[doc(hidden)]
impl LocalState {
    pub fn set_table_host(&self, host: Weak<dyn TableHost>) {
        self.0.tables.get_or_init(|| host);
    }

    /// Makes the active controller the owner of a job.
    pub fn while_controller(&self) -> While<'_> {
        self.0.controller.while_active()
    }

    /// Returns the topics of a table as its creator sees them.
    pub fn sources_of_table(&self, image: &Image, table: &Table) -> RouteSources {
        self.0.sources_of_table(image, table)
    }

    pub fn topic_settings(&self, image: &Image, topic: &Topic) -> TopicSettings {
        self.0.controller.topic_settings(image, &topic.configs)
    }
}
