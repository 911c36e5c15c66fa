//! Serves one connection to the core: its notices, the edge's reports, and the streams that the core opens.

use std::{sync::Arc, time::Duration};

use tidemark_client::wire::edge::DOWN_PREFIX;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::watch,
    time::{Instant, timeout},
};

use super::{Edge, dial::Admitted, identity::Membership, mirrors::Mirrors};
use crate::{
    error::{Result, refused, temporary},
    host::{Wire, host_port},
    key::StoredKey,
    message::{BYTES_MAX, Health, Notice, Report, Request, answer, encode, receive, send},
    mux::{Mux, Side, UnreadBudget},
    site::{SKEW_MS_MAX, read_request},
};

const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
/// An unchanged report is repeated after this time. It dates the edge's last contact if a broker of the core is killed.
const REPEAT_INTERVAL: Duration = Duration::from_secs(300);
/// A smaller jump of the clock is not worth a report.
const JUMP_MS_MIN: u64 = 2000;
/// How often a token is tried again that could not be checked.
const TOKEN_INTERVAL: Duration = Duration::from_secs(600);

/// What the edge must tell the core at once: the number of its last ping, and the pin of the next key.
type Answers = (u64, Option<String>);

impl Edge {
    /// Returns without an error if the edge must connect again with another key.
    pub(super) async fn serve(self: &Arc<Self>, Admitted { wire, address, membership }: Admitted) -> Result<()> {
        let (mux, first) = Mux::start(wire, Side::Edge, self.site.config.timeout, UnreadBudget::new(usize::MAX));
        tracing::info!(edge = membership.name, address, "the edge is connected to the core");
        *self.link.lock() = Some((mux.clone(), address));
        let ((reader, writer), (answers, to_send)) = (tokio::io::split(first), watch::channel(Answers::default()));

        tokio::select! {
            biased;
            ended = self.serve_streams(&mux) => ended,
            ended = self.read_notices(reader, membership, &answers) => ended,
            ended = self.send_reports(writer, to_send) => ended,
            () = self.follow_own_topics() => Ok(()),
            () = self.keep_sending_losses() => Ok(()),
            () = self.await_token() => Ok(()),
        }
    }

    async fn serve_streams(&self, mux: &Mux) -> Result<()> {
        loop {
            let (mut wire, site, mux) = (mux.accept().await?, self.site.clone(), mux.clone());
            self.site.spawn(async move {
                let outcome = match read_request(&mut wire).await {
                    Ok(Request::Service(request)) => site.open_exposed(request).await,
                    Ok(_) => Err(refused("the core must not send this request")),
                    Err(error) => Err(error),
                };
                tokio::select! {
                    () = answer(wire, outcome) => {}
                    _ = mux.closed() => {}
                }
            });
        }
    }

    async fn read_notices(
        self: &Arc<Self>,
        mut reader: ReadHalf<Wire>,
        mut own: Membership,
        answers: &watch::Sender<Answers>,
    ) -> Result<()> {
        let mut last: Option<Notice> = None;
        loop {
            let notice: Notice = receive(&mut reader, BYTES_MAX).await?;
            if notice.ancestors.contains(&self.site.host.cluster().id) {
                return Err(temporary("the link closes a cycle, because the core lies below this site"));
            }
            let new = self.after_notice(&own, &notice)?;
            self.replace(&own, &new).await?;
            if (&new.key, &new.core_pin) != (&own.key, &own.core_pin) {
                tracing::info!("a key of the link was renewed, and the edge connects again");
                return Ok(());
            }
            own = new;
            answers.send_replace((notice.ping, own.next_key.as_ref().map(|key| key.pin.clone())));
            let skew_ms = self.site.host.machine_ms().saturating_sub(notice.now_ms);
            if last.is_none() {
                self.drop_devices_of_former_name(&own).await?;
                let (edge, answers) = (self.clone(), answers.clone());
                self.site.spawn(async move {
                    edge.count_link(notice.now_ms).await;
                    answers.send_modify(|_| ());
                });
            }
            if last.is_none() && skew_ms.unsigned_abs() > SKEW_MS_MAX {
                tracing::warn!(
                    skew_ms,
                    "this machine's clock differs from the core's, whose retention goes by the timestamps of the records"
                );
            }
            self.site_health.lock().core_losses = notice.losses;
            let mut mirrors = self.mirrors.lock();
            mirrors.take_if(|running| !running.are_for(&own));
            mirrors.get_or_insert_with(|| Mirrors::start(self, &own, &notice)).follow(self, last.as_ref(), &notice);
            last = Some(notice);
        }
    }

    /// Returns the membership with what the core has announced, and with the next step of a renewal.
    fn after_notice(&self, own: &Membership, notice: &Notice) -> Result<Membership> {
        let announced = notice.addresses.iter().filter(|address| host_port(address).is_some()).cloned().collect();
        let mut new = Membership {
            announced,
            core_pin: notice.core_pin.clone(),
            ancestors: notice.ancestors.clone(),
            ..own.clone()
        };
        if let Some(key) = new.next_key.take_if(|key| notice.next_pin.as_ref() == Some(&key.pin)) {
            new.previous_key = Some(std::mem::replace(&mut new.key, key));
        } else if notice.renews && new.next_key.is_none() {
            new.next_key = Some(StoredKey::generate(&self.site.sealer()?)?);
        }
        Ok(new)
    }

    async fn send_reports(&self, mut writer: WriteHalf<Wire>, mut answers: watch::Receiver<Answers>) -> Result<()> {
        let mut last: Option<(Report, Instant)> = None;
        loop {
            let (pong, next_pin) = answers.borrow_and_update().clone();
            let report = Report {
                health: self.health_for_core(),
                next_pin,
                pong,
                links: self.past().links,
                now_ms: self.site.host.machine_ms(),
            };
            if last.as_ref().is_none_or(|(last, at)| is_news(&report, last, at.elapsed())) {
                send(&mut writer, encode(&report)).await?;
                last = Some((report, Instant::now()));
            }
            let _ = timeout(HEALTH_INTERVAL, answers.changed()).await;
        }
    }

    /// Returns the names of the topics that have come down.
    pub(super) fn copies_from_above(&self) -> Vec<String> {
        let source = |name: &str| self.site.host.topic(name)?.source;
        let mut names = self.site.host.topic_names("");
        names.retain(|name| source(name).is_some_and(|(_, source)| source.starts_with(DOWN_PREFIX)));
        names
    }

    /// Tells the mirrors when the topics of this site change.
    async fn follow_own_topics(&self) {
        // A site that begins to record losses has raised its level, so stopped copies can continue.
        let state = || (self.site.host.fingerprint(""), self.site.host.acknowledgements("").is_some());
        let of_copies = || Vec::from_iter(self.copies_from_above().iter().map(|name| self.site.host.fingerprint(name)));
        let (mut changes, mut known, mut copies) = (self.site.host.changes(), state(), of_copies());
        while changes.changed().await.is_ok() {
            if std::mem::replace(&mut known, state()) != known {
                let has_changed_copy = std::mem::replace(&mut copies, of_copies()) != copies;
                self.mirrors.lock().iter().for_each(|mirrors| mirrors.wake_for_own_topics(has_changed_copy));
            }
            tokio::time::sleep(HEALTH_INTERVAL / 4).await;
        }
    }

    /// Resolves when a token should be tried.
    async fn await_token(&self) {
        let pending = self.identity().pending;
        let limit = if pending.is_some() { TOKEN_INTERVAL } else { Duration::MAX };
        let _ = timeout(limit, self.await_other_token(pending)).await;
    }
}

/// The free space counts as changed by a twentieth or more, and a problem if more than its figures has changed.
fn is_news(report: &Report, last: &Report, elapsed: Duration) -> bool {
    let (free, free_before) = (report.health.free_bytes.unwrap_or(0), last.health.free_bytes.unwrap_or(0));
    let outline = |health: &Health| {
        let problems =
            health.problems.iter().map(|problem| problem.replace(|one: char| one.is_ascii_digit(), "")).collect();
        Health { free_bytes: None, problems, ..*health }
    };
    elapsed >= REPEAT_INTERVAL
        || (report.pong, report.links, &report.next_pin) != (last.pong, last.links, &last.next_pin)
        || outline(&report.health) != outline(&last.health)
        || free.abs_diff(free_before) > free_before / 20
        || report.now_ms.abs_diff(last.now_ms.saturating_add(elapsed.as_millis() as i64)) > JUMP_MS_MIN
}
