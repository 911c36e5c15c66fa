//! All bridges: those of a `mosquitto.conf`, and those whose lines are sealed in the table of sessions.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use serde_json::{Value, json};
use tidemark_jobs::Next;
use tidemark_record::dedup::Verdict;
use tidemark_server_gateway::rows_under;
use tidemark_system::Mutex;
use tokio::time::{sleep, timeout};

use super::runner::{End, Runner};
use crate::{
    broker::Broker,
    mosquitto::BridgeConfig,
    policy::BridgeTopic,
    refusal::{Reason, Result},
    session::BRIDGE_ROWS,
};

const BRIDGES_MAX: usize = 100;
const BLOCK_BYTES_MAX: usize = 64 << 10;
/// A stored bridge whose files are missing is read again after this time.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// How long clients are kept waiting at the start, so that a new bridge misses none of their messages.
const START_WITHIN: Duration = Duration::from_secs(3);

pub(crate) struct Bridges {
    broker: Arc<Broker>,
    all: Mutex<BTreeMap<String, Bridge>>,
    /// It is held while runners are replaced.
    following: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Bridge {
    /// It is `None` for a bridge of the file.
    row: Option<Bytes>,
    /// The runner with the end of its task, or why the row cannot be used.
    running: std::result::Result<(Arc<Runner>, Shared<BoxFuture<'static, ()>>), String>,
}

impl Bridge {
    fn start(broker: &Arc<Broker>, row: Option<Bytes>, config: Result<Arc<BridgeConfig>>) -> Self {
        let running = config.map_err(|refusal| refusal.text.into_owned()).map(|config| {
            let runner = Runner::new(broker.clone(), config, row.is_none());
            (runner.clone(), broker.services.cluster.spawn(runner.run().boxed()).map(drop).boxed().shared())
        });
        Self { row, running }
    }

    fn runner(&self) -> Option<&Runner> {
        self.running.as_ref().ok().map(|(runner, _)| &**runner)
    }

    /// Returns a word for the state on this broker, and the problem.
    fn state(&self) -> (&'static str, Option<String>) {
        let Some(runner) = self.runner() else { return ("invalid", self.running.as_ref().err().cloned()) };
        let Some(state) = runner.state.lock().clone() else { return ("waiting", None) };
        let state = state.lock();
        let word = match (&state.address, &state.problem) {
            (Some(_), _) if state.has_subscribed => "connected",
            (Some(_), _) => "catching-up",
            (None, None) => "connecting",
            (None, Some(_)) => "disconnected",
        };
        (word, state.problem.clone())
    }
}

impl Bridges {
    pub async fn start(broker: Arc<Broker>) -> Arc<Self> {
        let of_file = broker.services.options.bridges.iter();
        let all: BTreeMap<_, _> =
            of_file.map(|config| (config.name.clone(), Bridge::start(&broker, None, Ok(config.clone())))).collect();
        let stored = async {
            while !all.values().filter_map(Bridge::runner).all(Runner::is_prepared) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let _ = timeout(START_WITHIN, stored).await;
        let bridges = Arc::new(Self { broker, all: Mutex::new(all), following: Default::default() });
        bridges.broker.services.cluster.spawn(bridges.clone().follow().boxed());
        bridges
    }

    async fn follow(self: Arc<Self>) {
        let job = self.broker.services.job("mqtt-bridges", "the changes of MQTT bridges are not applied");
        let step = || async {
            self.follow_rows().await;
            let has_invalid = self.all.lock().values().any(|bridge| bridge.running.is_err());
            if has_invalid { Next::Within(READ_AGAIN_AFTER) } else { Next::Woken }
        };
        job.woken_by(self.broker.sessions.bridges_changed()).run(step).await;
    }

    async fn follow_rows(&self) {
        let _alone = self.following.lock().await;
        let rows = rows_under(&self.broker.sessions.table.rows(), BRIDGE_ROWS)
            .map(|(name, row)| (name.to_owned(), row.clone()))
            .collect::<BTreeMap<_, _>>();
        let is_outdated = |name: &String, own: &mut Bridge| own.row.is_some() && own.row.as_ref() != rows.get(name);
        let outdated: Vec<_> = self.all.lock().extract_if(.., is_outdated).collect();
        for (name, bridge) in outdated {
            if let Ok((runner, ended)) = bridge.running {
                runner.end.send_replace(Some(if rows.contains_key(&name) { End::Replaced } else { End::Removed }));
                ended.await;
            }
        }
        for (name, row) in rows {
            if self.all.lock().get(&name).is_none_or(|known| known.running.is_err()) {
                let block = self
                    .broker
                    .services
                    .cluster
                    .broker
                    .secret()
                    .and_then(|secret| secret.open(str::from_utf8(&row).ok()?));
                let config = match block {
                    Some(block) => self.parse(&name, &block).await,
                    None => Err(Reason::Unspecified.because("another cluster has sealed its settings; add it again")),
                };
                self.all.lock().insert(name, Bridge::start(&self.broker, Some(row), config));
            }
        }
    }

    async fn parse(&self, name: &str, block: &[u8]) -> Result<Arc<BridgeConfig>> {
        let (name, block) = (name.to_owned(), String::from_utf8_lossy(block).into_owned());
        let parsed = self.broker.services.compute(move || BridgeConfig::parse(&name, &block)).await?;
        parsed.map(Arc::new).map_err(|cause| Reason::Unspecified.with(cause))
    }

    /// Stores or replaces a bridge, or removes it without a block.
    pub async fn store(&self, name: &str, block: Option<&[u8]>) -> Result {
        let (table, key, invalid) = (&self.broker.sessions.table, [BRIDGE_ROWS, name].concat(), Reason::Unspecified);
        table.refresh().await?;
        let (exists, mut row) = (table.rows().contains_key(&key), None);
        let is_of_file = self.all.lock().get(name).is_some_and(|known| known.row.is_none());
        invalid.unless(
            !is_of_file || (exists && block.is_none()),
            "this bridge is in the mosquitto.conf; change it there, and restart",
        )?;
        invalid.unless(exists || block.is_some(), "there is no such bridge; `tidemark mqtt bridge list` shows them")?;
        if let Some(block) = block {
            let is_plain =
                name.len() <= 100 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
            invalid.unless(
                is_plain,
                "the name of a bridge has up to 100 letters, digits, dots, hyphens and underscores",
            )?;
            let fits = block.len() <= BLOCK_BYTES_MAX && (exists || self.all.lock().len() < BRIDGES_MAX);
            invalid.unless(fits, "there can be 100 bridges, each with 64 KiB of settings")?;
            self.parse(name, block).await?;
            row = Some(self.broker.services.cluster.seal(block).await?.into());
            table.create().await?;
        }
        // The shared producer would go on retrying after this call is dropped.
        let id = self.broker.services.cluster.client.environment().random().u64().into();
        let verdict = table.claim(id, None, vec![(key, row)]).await?;
        let is_stored = matches!(verdict, Verdict::Written(_) | Verdict::Duplicate(_));
        Reason::Unavailable.unless(is_stored, "the change may not be stored; repeat the command")?;
        table.refresh().await?;
        self.follow_rows().await;
        Ok(())
    }

    /// Whether a client is one of this broker's own bridges, which would pass each message round for ever.
    pub fn is_dialing_as(&self, client_id: &str) -> bool {
        self.all
            .lock()
            .values()
            .filter_map(Bridge::runner)
            .any(|runner| runner.dialing_as.lock().as_deref() == Some(client_id))
    }

    pub fn has(&self, name: &str) -> bool {
        self.all.lock().contains_key(name)
    }

    pub fn problems(&self) -> Vec<String> {
        self.all
            .lock()
            .iter()
            .filter_map(|(name, bridge)| Some(format!("the MQTT bridge {name} does not work: {}", bridge.state().1?)))
            .collect()
    }

    pub async fn describe(&self) -> Result<Value> {
        self.broker.sessions.table.refresh().await?;
        self.follow_rows().await;
        let topic = |BridgeTopic { filters: [local, remote], goes_out, comes_in, qos, .. }: &BridgeTopic| {
            let direction = match (goes_out, comes_in) {
                (true, true) => "both",
                (true, false) => "out",
                _ => "in",
            };
            json!({"direction": direction, "local": local, "remote": remote, "qos": qos})
        };
        let row = |(name, bridge): (&String, &Bridge)| {
            let ((state, problem), config) = (bridge.state(), bridge.runner().map(|runner| &runner.config));
            json!({
                "bridge": name,
                "state": state,
                "problem": problem,
                "broker": self.broker.services.cluster.broker.id(),
                "from_file": bridge.row.is_none(),
                "client_id": bridge.runner().map(Runner::client_id),
                "addresses": config.map_or(&[][..], |config| &config.addresses),
                "topics": config.iter().flat_map(|config| &config.topics).map(topic).collect::<Value>(),
            })
        };
        Ok(self.all.lock().iter().map(row).collect())
    }
}
