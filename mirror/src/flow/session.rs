//! One connected period of a flow. It begins at the committed positions and ends at the first failed write.

use tidemark_client::{BatchProducer, Isolation};

use super::{
    acls, checkpoints, clients::Clients, config::FlowConfig, error::FlowError, hold, offset_syncs::OffsetSyncWriter,
    run::Stop, settings, topics::Discovery,
};
use crate::{
    FlowMetrics,
    relay::{fetcher, state::State, table::Table, writer},
};

/// What the jobs of a flow share.
pub(crate) struct Session<'a> {
    pub config: &'a FlowConfig,
    pub source: Clients,
    pub target: Clients,
    /// The state at the beginning of the session.
    pub stored: State,
    pub table: Table,
    pub metrics: FlowMetrics,
}

impl<'a> Session<'a> {
    pub async fn open(config: &'a FlowConfig, source: Clients, target: Clients) -> Result<Self, FlowError> {
        let topic = config.state_topic();
        if let Ok(settings) = settings::describe(&target.admin, &topic).await
            && settings::value(&settings, "cleanup.policy").is_some_and(|policy| policy != "compact")
        {
            let problem =
                format!("topic {topic} would lose positions through retention; set its cleanup.policy to compact");
            return Err(FlowError::Conflict(problem));
        }
        let stored = State::read(&target.consumer, &topic, Isolation::ReadUncommitted).await?;
        let metrics = config.metrics.flow(&config.source.alias, &config.target.alias);
        Ok(Self { config, source, target, stored, table: Table::default(), metrics })
    }

    /// Returns `Ok` after `stop`, once the last transaction is committed.
    pub async fn run(&self, producer: &mut BatchProducer, stop: &Stop) -> Result<(), FlowError> {
        let mut syncs = OffsetSyncWriter::new(self);
        let jobs = async {
            // The first discovery fills the table, on which the other jobs work.
            let mut discovery = Discovery::new(self);
            discovery.refresh().await?;
            tokio::select! {
                error = discovery.run() => Err(error),
                never = settings::run(self) => match never {},
                never = acls::run(self) => match never {},
                never = checkpoints::run(self) => match never {},
                never = hold::run(self) => match never {},
                never = syncs.run() => match never {},
            }
        };
        let result: Result<(), FlowError> = tokio::select! {
            result = writer::run(self, producer, stop) => result.map_err(FlowError::from),
            never = fetcher::run(self) => match never {},
            result = jobs => result,
        };
        result?;
        syncs.write().await
    }

    /// Returns the name at the source and at the target of every topic that is being copied.
    pub fn topics(&self) -> Vec<(String, String)> {
        let partitions = self.table.lock();
        let firsts = partitions.iter().filter(|(key, partition)| key.1 == 0 && partition.position.stopped.is_none());
        firsts.map(|(key, partition)| (partition.source.name.clone(), key.0.clone())).collect()
    }
}
