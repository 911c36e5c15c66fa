//! Counts and reports the messages that subscribers have got, and that the log lacks.

use std::{sync::Arc, time::Duration};

use tidemark_client::wire::health::Loss;
use tidemark_server_gateway::Metric;
use tidemark_system::Mutex;
use tokio::{sync::Notify, time::sleep};

use crate::{
    refusal::{Reason, Refusal},
    services::Services,
};

/// Each report is a line in the log and a write to the metadata.
const REPORT_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Unstored {
    services: Arc<Services>,
    total: Metric,
    state: Mutex<State>,
    added: Notify,
}

#[derive(Default)]
struct State {
    /// The messages since the last report, and the last cause.
    unreported: (i64, String),
    /// Whether the last write has met an outage.
    is_failing: bool,
}

impl Unstored {
    pub fn new(services: Arc<Services>) -> Self {
        let help = "messages at QoS 0 and wills that were delivered, but are not known to be stored";
        let total = services.cluster.broker.metric("tidemark_mqtt_unstored_total", help);
        Self { services, total, state: Mutex::default(), added: Notify::new() }
    }

    pub fn add(&self, cause: &Refusal) {
        (self.total)(1);
        let State { unreported: (count, text), is_failing } = &mut *self.state.lock();
        (*count, *is_failing) = (*count + 1, cause.reason == Reason::Unavailable);
        (*cause.text).clone_into(text);
        self.added.notify_one();
    }

    pub fn note_success(&self) {
        self.state.lock().is_failing = false;
    }

    pub fn is_recent(&self) -> bool {
        self.state.lock().is_failing
    }

    pub async fn keep_reporting(&self) {
        loop {
            self.added.notified().await;
            self.report();
            sleep(REPORT_PAUSE).await;
        }
    }

    pub fn report(&self) {
        let (count @ 1.., cause) = std::mem::take(&mut self.state.lock().unreported) else { return };
        let message = format!(
            "{count} MQTT messages have reached the subscribers that were connected, but may be missing in the log: {cause}"
        );
        self.services.warn(format_args!("{message}"));
        self.services.cluster.broker.report_more_lost(Loss::counted("mqtt-unstored".to_owned(), count, message));
    }
}
