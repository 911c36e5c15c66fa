//! Serves one connection to the core: its notices, the edge's reports, and the streams that the core opens.

use std::{sync::Arc, time::Duration};

use tidemark_client::wire::edge::DOWN_PREFIX;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{Edge, dial::Admitted, identity::Membership, mirrors::Mirrors};
use crate::{
    error::{Result, refused, temporary},
    host::{Wire, host_port},
    key::StoredKey,
    message::{BYTES_MAX, Health, Notice, Opened, Report, Request, answer_packed, encode, receive, send},
    mux::{Mux, Side, UnreadBudget},
    site::{SKEW_MS_MAX, read_request},
    site_log::SiteLog,
};

const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
/// An unchanged report is repeated after this time. It dates the edge's last contact if a broker of the core is killed.
const REPEAT_INTERVAL: Duration = Duration::from_secs(300);
/// While no more records wait, a change of their number is reported only this often.
const SMALL_LAG: (i64, Duration) = (10, Duration::from_secs(20));
/// A broker of the core that owes an answer or a heartbeat for this part of the timeout, but at least this long, is given up.
const UNANSWERED: (u32, Duration) = (8, Duration::from_secs(10));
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
        self.compresses.send_replace(None);
        *self.link.lock() = Some((mux.clone(), address));
        let ((reader, writer), (answers, to_send)) = (tokio::io::split(first), watch::channel(Answers::default()));
        let is_carried = Notify::new();

        tokio::select! {
            biased;
            ended = self.serve_streams(&mux) => ended,
            ended = self.read_notices((reader, &mux), membership, (&answers, &is_carried)) => ended,
            () = self.carry_messages(&is_carried) => Ok(()),
            ended = self.send_reports(writer, to_send) => ended,
            () = self.follow_own_topics() => Ok(()),
            () = self.keep_sending_losses() => Ok(()),
            () = self.keep_sending_sites() => Ok(()),
            () = self.keep_renewing() => Ok(()),
            () = self.await_token() => Ok(()),
        }
    }

    /// Keeps the stream for unstored messages open, once both sides have a use for it. This never returns.
    async fn carry_messages(&self, is_carried: &Notify) {
        is_carried.notified().await;
        self.site.host.until_messages_wanted().await;
        loop {
            if let Ok(opened) = Box::pin(self.open(&Request::Messages)).await {
                self.site.host.carry_messages(opened.wire, None).await;
            }
            tokio::time::sleep(HEALTH_INTERVAL).await;
        }
    }

    async fn serve_streams(self: &Arc<Self>, mux: &Mux) -> Result<()> {
        loop {
            let (mut wire, edge, mux) = (mux.accept().await?, self.clone(), mux.clone());
            self.site.spawn(async move {
                let (request, site) = (read_request(&mut wire).await, &edge.site);
                let is_packed = request.as_ref().is_ok_and(Request::is_packed);
                let outcome = match request {
                    Ok(Request::Service(request)) => site.open_exposed(request).await,
                    Ok(Request::Log(_, lines)) if edge.applier().is_some() => {
                        Ok(Opened::with(encode(&SiteLog::of(site, lines))))
                    }
                    Ok(Request::Log(..)) => Err(refused("the site shows its log only if it runs with --managed")),
                    Ok(_) => Err(refused("the core must not send this request")),
                    Err(error) => Err(error),
                };
                tokio::select! {
                    () = answer_packed(wire, outcome, is_packed.then(|| site.host.compresses())) => {}
                    _ = mux.closed() => {}
                }
            });
        }
    }

    async fn read_notices(
        self: &Arc<Self>,
        (mut reader, mux): (ReadHalf<Wire>, &Mux),
        mut own: Membership,
        (answers, is_carried): (&watch::Sender<Answers>, &Notify),
    ) -> Result<()> {
        let mut last: Option<Notice> = None;
        loop {
            let notice: Notice = receive(&mut reader, BYTES_MAX).await?;
            if notice.ancestors.contains(&self.site.host.cluster().id) {
                return Err(temporary("the link closes a cycle, because the core lies below this site"));
            }
            *self.meter.core_time.lock() = Some((notice.now_ms, Instant::now()));
            self.compresses.send_replace(Some(notice.compresses && self.site.host.compresses()));
            mux.expect_answers(
                notice.is_replaceable.then(|| (self.site.config.timeout / UNANSWERED.0).max(UNANSWERED.1)),
                notice.heartbeat_ms,
            );
            if notice.carries_messages {
                is_carried.notify_one();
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
            self.grant.send_if_modified(|known| known.replace(notice.grant.clone()) != *known);
            self.follow_settings(&notice).await?;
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
            let settings = self.managed.outcome.borrow().clone();
            let refusals = settings.as_ref().map(|own| self.refusals(own)).unwrap_or_default();
            let report = Report {
                health: self.health_for_core(encode(&(&settings, &refusals)).len()),
                refusals,
                settings,
                next_pin,
                pong,
                links: self.past().links,
                now_ms: self.site.host.machine_ms(),
            };
            if last.as_ref().is_none_or(|(last, at)| is_news(&report, last, at.elapsed(), self.bytes_left() == Some(0)))
            {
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
        let state = || {
            (
                self.site.host.fingerprint(""),
                self.site.host.setting(None, tidemark_client::wire::edge::GOES_UP),
                self.site.host.acknowledgements("").is_some(),
            )
        };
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

/// The free space counts as changed by a twentieth or more, the days until it ends when they have halved or doubled, and a
/// problem if more than its figures has changed. After a budget is used up, the lag grows all the time.
fn is_news(report: &Report, last: &Report, elapsed: Duration, is_spent: bool) -> bool {
    let [lags, lags_before] = [report, last].map(|one| [one.health.lag_up, one.health.lag_down]);
    let is_small = lags_before == [0; 2] && lags.iter().all(|lag| *lag <= SMALL_LAG.0) && elapsed < SMALL_LAG.1;
    let (free, free_before) = (report.health.free_bytes.unwrap_or(0), last.health.free_bytes.unwrap_or(0));
    let outline = |health: &Health| {
        let problems =
            health.problems.iter().map(|problem| problem.replace(|one: char| one.is_ascii_digit(), "")).collect();
        Health {
            free_bytes: None,
            disk_full_in_days: health.disk_full_in_days.map(|days| (days + 1).ilog2().into()),
            lag_up: 0,
            lag_down: 0,
            bytes_today: None,
            bytes_this_month: None,
            problems,
            ..*health
        }
    };
    elapsed >= REPEAT_INTERVAL
        || lags != lags_before && !is_spent && !is_small
        || (&report.settings, &report.refusals) != (&last.settings, &last.refusals)
        || (report.pong, report.links, &report.next_pin) != (last.pong, last.links, &last.next_pin)
        || outline(&report.health) != outline(&last.health)
        || free.abs_diff(free_before) > free_before / 20
        || report.now_ms.abs_diff(last.now_ms.saturating_add(elapsed.as_millis() as i64)) > JUMP_MS_MIN
}
