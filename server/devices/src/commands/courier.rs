//! The task that follows one command until some broker has delivered or refused it.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::{
    Record,
    wire::{broker::kind, edge::DOWN_PREFIX},
};
use tidemark_system::memory::{self, Pool};
use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    Command, Offer, Router,
    claim::{LAPSE, Outcome, State, Step, Turn},
    clock::{ASK_EVERY, Clock, Origin},
    intake::Source,
    progress::CommandId,
    router::Line,
    waits::{Waiter, keys_for},
};
use crate::{
    config::{COMMAND_SETTINGS, REMOTE_COMMAND, RESPONSE},
    error::{Cause, DeviceError, Result},
    registry::{DEVICE, Tenant},
    schema::time_ms,
};

/// A command without a lifetime is not delivered later than this.
const AGE_MAX_MS: i64 = 30_000;
/// How long such a command waits for a device on a single broker, and in a cluster.
const GRACE: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
/// A gateway leaves the device's own wait on another broker this time, and twice as much if the device last used another.
const GATEWAY_DELAY: Duration = Duration::from_millis(25);
/// The time in which a connection must pick up a claimed command.
const BEGIN_WITHIN: Duration = Duration::from_secs(1);
/// The time in which a device must confirm a command with a lifetime. The claim lapses soon after.
const CONFIRM_WITHIN: Duration = Duration::from_secs(8);
/// How much the clocks of one cluster may differ.
const BROKER_SKEW_MS: i64 = 1000;
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The wall clock may jump during a longer wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The memory of a courier without its command.
const COURIER_BYTES: usize = 2048;
const REJECTED: &str = "the device has refused the command, or it exceeds the device's Maximum Packet Size";
const UNCERTAIN: &str = "the delivery was not confirmed, so the device may or may not have the command";

const RESTORED: &str = "the core was restored from a backup that had the command, so the device may or may not have it";

struct Courier {
    router: Arc<Router>,
    tenant: Arc<Tenant>,
    id: CommandId,
    command: Arc<Command>,
    origin: Origin,
    /// Why the command must be refused.
    failure: Option<DeviceError>,
    /// The key under which its memory is counted, and the bytes.
    memory: (String, usize),
    wake: Arc<Notify>,
    is_in_line: bool,
    /// When the device was registered, as this courier first saw it.
    registered_ms: Option<i64>,
    /// The last step, and when this broker first saw it.
    seen: (Step, Instant),
}

enum Plan {
    Finish,
    Sleep(Duration),
    /// Unlike a sleep, nothing ends it early.
    Pause,
    AskCore,
    Deliver(Arc<Waiter>),
    /// The device is at this edge, and the command has this time left.
    PassOn(String, Duration),
    Refuse(DeviceError),
}

impl Router {
    pub(super) fn dispatch(
        self: &Arc<Self>,
        source: &Source,
        tenant: Arc<Tenant>,
        id: CommandId,
        record: &Record,
        is_restored: bool,
    ) {
        let ((command, mut validity), mut pending) = (Command::read(record, &tenant), self.pending.lock());
        // The former core has probably passed it on after the backup, and the edge would take it for a new one.
        validity = validity.and(Cause::Unavailable.unless(!is_restored || tenant.edge().is_none(), RESTORED));
        let parts = record
            .headers
            .iter()
            .map(|header| (header.name.len(), &header.value))
            .chain([(0, &record.key), (0, &record.value)]);
        let bytes = COURIER_BYTES
            + parts.map(|(name, value)| name + value.as_ref().map_or(0, |value| value.len())).sum::<usize>();
        if command.lifetime_ms.is_some() {
            let has_room =
                pending.bytes.get(&tenant.scope).is_none_or(|used| used + bytes <= memory::share(Pool::Records));
            validity = validity.and(
                Cause::Limited
                    .unless(has_room, "the tenant's waiting commands have used up their share of the broker's memory"),
            );
        }
        let account = if command.lifetime_ms.is_some() && validity.is_ok() { &tenant.scope } else { &source.topic };
        *pending.bytes.entry(account.clone()).or_default() += bytes;
        pending.partitions.entry(id.partition.clone()).or_default().open.insert(id.offset);
        let mut courier = Courier {
            is_in_line: false,
            registered_ms: None,
            router: self.clone(),
            command: Arc::new(command),
            origin: match pending.ends_at_boot.get(&id.partition) {
                _ if source.is_from_core => Origin::Core,
                Some(end) if id.offset < *end => Origin::BeforeBoot,
                _ => Origin::Site,
            },
            failure: validity.err(),
            memory: (account.clone(), bytes),
            wake: Arc::default(),
            seen: (Step::default(), Instant::now()),
            tenant,
            id,
        };
        drop(pending);
        if courier.failure.is_none() {
            courier.join_line();
        }
        (self.waiting)(1);
        self.cluster.spawn(courier.run().boxed());
    }
}

impl Courier {
    fn line(&self) -> String {
        [&self.tenant.scope, &self.command.device, "/"].concat()
    }

    async fn run(mut self) {
        let router = self.router.clone();
        let _steps = router.steps.listen(self.id.key(), &self.wake);
        let _changes = router.registry.changes.listen(self.line(), &self.wake);
        if self.origin == Origin::Core {
            router.clock.ask_core().boxed().await;
        }
        loop {
            let keys = self.keys_if_first();
            let _arrivals: Vec<_> =
                keys.iter().map(|key| router.waits.arrivals.listen(key.clone(), &self.wake)).collect();
            let acting = match self.plan(&keys) {
                Plan::Finish => return self.finish(),
                Plan::Sleep(time) => timeout(time, self.wake.notified()).map(|_| Ok(true)).boxed(),
                Plan::Pause => sleep(ASK_EVERY + RETRY_AFTER).map(|()| Ok(true)).boxed(),
                Plan::AskCore => sleep(ASK_EVERY).then(|()| router.clock.ask_core()).map(|()| Ok(true)).boxed(),
                Plan::Deliver(waiter) => self.deliver(waiter).boxed(),
                Plan::PassOn(edge, left) => self.pass_on(edge, left).boxed(),
                Plan::Refuse(error) => self.refuse(self.seen.0, error).boxed(),
            };
            match acting.await {
                Ok(true) => {}
                // The winner's step arrives soon.
                Ok(false) => drop(timeout(RETRY_AFTER, self.wake.notified()).await),
                Err(error) => {
                    router.cluster.jobs.note_failure(kind::DEVICES, "commands cannot be handled", error.to_string());
                    sleep(10 * RETRY_AFTER).await;
                }
            }
        }
    }

    /// Returns the keys of the waits that can take the command, unless the device has an older one.
    fn keys_if_first(&self) -> Vec<String> {
        let is_first = |line: &Line| line.couriers.front().is_some_and(|(_, wake)| Arc::ptr_eq(wake, &self.wake));
        if !self.router.pending.lock().lines.get(&self.line()).is_some_and(is_first) {
            return Vec::new();
        }
        self.keys()
    }

    fn keys(&self) -> Vec<String> {
        let spec = self.router.registry.read(|view| view.spec(&self.tenant.key(DEVICE, &self.command.device)));
        keys_for(&self.tenant, &self.command.device, &spec.unwrap_or_default())
    }

    fn stored_step(&self) -> Step {
        let rows = self.router.claims.rows();
        let step = rows.get(&self.id.key()).and_then(|row| Step::decode(row)).unwrap_or_default();
        if self.id.is_settled(&rows) { step.then(State::Delivered) } else { step }
    }

    /// Tells the device's later commands how long it is busy. `None` only asks.
    fn busy_until(&self, time: Option<Duration>) -> Instant {
        let mut pending = self.router.pending.lock();
        let Some(line) = pending.lines.get_mut(&self.line()) else { return Instant::now() };
        line.busy_until = time.map_or(line.busy_until, |time| Instant::now() + time);
        line.busy_until
    }

    /// Returns how long the command may still be delivered, or `None` if its age is unknown.
    fn time_left(&self) -> Result<Option<Duration>> {
        let Some(age_ms) = self.router.clock.age_ms(self.id.timestamp_ms, self.origin) else { return Ok(None) };
        Cause::Unavailable.unless(
            !Clock::is_impossible(age_ms),
            "the command's timestamp is in the future, so its age is unknown; check the clocks",
        )?;
        let left_ms = self.command.lifetime_ms.unwrap_or(AGE_MAX_MS).saturating_sub(age_ms.max(0));
        Cause::Unavailable.unless(left_ms > 0, "the command has expired before the device could confirm it")?;
        Ok(Some(Duration::from_millis(left_ms as u64)))
    }

    /// A device must not get the commands of an earlier one with the same id.
    fn has_lost_its_device(&mut self) -> bool {
        let (key, is_from_core) = (self.tenant.key(DEVICE, &self.command.device), self.origin == Origin::Core);
        let (spec, is_own) = self.router.registry.read(|view| (view.spec(&key), view.own.contains_key(&key)));
        let registered_ms = spec.and_then(|spec| time_ms(&spec["status"]["created"]));
        self.registered_ms = self.registered_ms.or(registered_ms);
        let skew_ms = if is_own && self.router.cluster.broker.is_alone() { 0 } else { BROKER_SKEW_MS };
        // The times of an edge and of its core cannot be compared.
        let is_younger = is_own != is_from_core && registered_ms > Some(self.id.timestamp_ms.saturating_add(skew_ms));
        is_younger || self.registered_ms != registered_ms
    }

    /// Whether the copy of the core's commands was emptied. The core sends those again that are still meant for this site.
    fn has_lost_its_copy(&self) -> bool {
        let copy =
            || self.router.cluster.broker.topic(&self.router.config.topics.name(REMOTE_COMMAND, &self.tenant.id));
        self.origin == Origin::Core
            && copy().is_none_or(|view| !self.id.partition.starts_with(&view.id.simple().to_string()))
    }

    fn plan(&mut self, keys: &[String]) -> Plan {
        if self.has_lost_its_copy() {
            return Plan::Finish;
        }
        let (step, has_lifetime) = (self.stored_step(), self.command.lifetime_ms.is_some());
        if step != self.seen.0 {
            let was_at_device = self.seen.0.state == State::Delivering || step.state == State::Delivered;
            self.busy_until(if step.state == State::Delivering {
                Some(LAPSE)
            } else {
                was_at_device.then_some(Duration::ZERO)
            });
            self.seen = (step, Instant::now());
        }
        if !self.router.registry.read(|view| view.has_scope(&self.tenant.scope)) {
            self.failure = Some(Cause::NotFound.because("the tenant was deleted"));
        } else if has_lifetime && self.has_lost_its_device() {
            self.failure = Some(Cause::NotFound.because("the device was deleted, or was registered after the command"));
        }
        let left = match (
            step.turn(self.seen.1.elapsed() >= LAPSE, has_lifetime),
            self.failure.clone().map_or_else(|| self.time_left(), Err),
        ) {
            (Turn::Finished, _) => return Plan::Finish,
            (Turn::Wait, _) => return Plan::Sleep(LAPSE.saturating_sub(self.seen.1.elapsed())),
            (Turn::Refuse, _) => {
                return Plan::Refuse(self.failure.clone().unwrap_or_else(|| Cause::Unavailable.because(UNCERTAIN)));
            }
            (_, Err(error)) => return Plan::Refuse(error),
            (_, Ok(Some(left))) => left,
            (_, Ok(None)) if !has_lifetime && self.seen.1.elapsed().as_millis() > AGE_MAX_MS as u128 => {
                return Plan::Refuse(
                    Cause::Unavailable.because("the site could not establish the command's age within 30 seconds"),
                );
            }
            (_, Ok(None)) => {
                // It must not hold up the commands whose age is known.
                self.leave_line();
                return if self.origin == Origin::Core { Plan::AskCore } else { Plan::Sleep(ASK_EVERY) };
            }
        };
        if self.join_line() {
            // Older commands whose age was unknown join the line meanwhile.
            return Plan::Pause;
        }
        let edge = self
            .router
            .registry
            .read(|view| Some(view.edge_of(&*view.tenant(&self.tenant.id)?, &self.command.device)?.to_owned()));
        if let Some(edge) = edge {
            return if keys.is_empty() { Plan::Sleep(left.min(WAIT_MAX)) } else { Plan::PassOn(edge, left) };
        }
        let grace = GRACE[usize::from(!self.router.cluster.broker.is_alone())];
        match self.choose(keys) {
            Some((delay, _)) if self.seen.1.elapsed() < delay => Plan::Sleep(GATEWAY_DELAY),
            Some((_, waiter)) => Plan::Deliver(waiter),
            None if has_lifetime => Plan::Sleep(left.min(WAIT_MAX)),
            None if self.seen.1.max(self.busy_until(None)).elapsed() < grace => Plan::Sleep(grace),
            // The device waits, and an older command is still being refused.
            None if self.choose(&self.keys()).is_some() => Plan::Sleep(grace),
            None => Plan::Refuse(
                Cause::Unavailable
                    .because("the device is not waiting for commands; give the command a lifetime to let it wait"),
            ),
        }
    }

    /// Returns the best wait, and how long it must leave the command to others.
    fn choose(&self, keys: &[String]) -> Option<(Duration, Arc<Waiter>)> {
        let (Router { waits, registry, activity, .. }, device) = (&*self.router, &self.command.device);
        let allowed = |key: &String| {
            waits
                .find(key)
                .into_iter()
                .filter(|waiter| registry.authorize(&waiter.client, &self.tenant.id, device).is_ok())
        };
        if let Some(own) = allowed(keys.first()?).next() {
            return Some((Duration::ZERO, own));
        }
        let (_, last) = activity.last_contact(&self.tenant, device).unwrap_or_default();
        let delay = |waiter: &Waiter| {
            GATEWAY_DELAY * if waiter.client.login().is_some_and(|(_, gateway)| gateway == last) { 1 } else { 2 }
        };
        keys[1..].iter().flat_map(allowed).map(|waiter| (delay(&waiter), waiter)).min_by_key(|(delay, _)| *delay)
    }

    /// Returns whether this broker has written the step, and it is still the last.
    async fn take(&self, step: Step) -> Result<bool> {
        Ok(self.router.write(self.id.key(), step.number, step.encode()).await? && self.stored_step() == step)
    }

    async fn deliver(&mut self, waiter: Arc<Waiter>) -> Result<bool> {
        let (step, router, has_lifetime) =
            (self.seen.0.then(State::Delivering), self.router.clone(), self.command.lifetime_ms.is_some());
        if !waiter.reserve() {
            return Ok(true);
        }
        self.busy_until(Some(LAPSE));
        let (claimed, mut outcome) = (self.take(step).await, Outcome::NotSent);
        if claimed == Ok(true)
            && let Ok(Some(left)) = self.time_left()
        {
            let tenant = router.registry.tenant(&self.tenant.id).unwrap_or_else(|| self.tenant.clone());
            self.failure = router.activity.count_message(&tenant, self.command.payload.len()).err();
            if self.failure.is_none() {
                let ((report, mut reported), begin_by) = (oneshot::channel(), Instant::now() + left.min(BEGIN_WITHIN));
                let confirm_within = if has_lifetime { CONFIRM_WITHIN } else { router.config.ack_timeout };
                waiter.offer(Offer {
                    command: self.command.clone(),
                    begin_by,
                    confirm_within,
                    outcome,
                    report: Some(report),
                });
                let mut result = timeout_at(begin_by, &mut reported).await;
                if result.is_err() {
                    waiter.withdraw_late();
                    result = timeout_at(begin_by + confirm_within, &mut reported).await;
                }
                outcome = result.ok().and_then(|outcome| outcome.ok()).unwrap_or(Outcome::Unconfirmed);
            }
        }
        if outcome == Outcome::NotSent {
            router.waits.release(&waiter);
        }
        (router.delivered)((outcome == Outcome::Confirmed).into());
        let result = match (claimed, outcome.state(has_lifetime)) {
            (Ok(true), State::Refusing) => {
                self.refuse(
                    step,
                    Cause::Unavailable.because(if outcome == Outcome::Rejected { REJECTED } else { UNCERTAIN }),
                )
                .await
            }
            (Ok(true), state) => self.take(step.then(state)).await,
            (lost, _) => lost,
        };
        self.busy_until(Some(Duration::ZERO));
        result
    }

    /// Writes the command into the topic that goes down to the edge, which delivers or refuses it from then on.
    async fn pass_on(&self, edge: String, left: Duration) -> Result<bool> {
        let (step, topics, tenant) = (self.seen.0.then(State::Delivering), &self.router.config.topics, &self.tenant.id);
        self.router.cluster.create(&topics.name(RESPONSE, tenant), None, &[]).await?;
        if !self.take(step).await? {
            return Ok(false);
        }
        let (topic, record) = (
            format!("{DOWN_PREFIX}{edge}.{}", topics.name(REMOTE_COMMAND, tenant)),
            self.command.for_edge(tenant, left.as_millis()),
        );
        match self.router.append_once(&topic, COMMAND_SETTINGS, vec![(self.id.key(), record)]).await {
            Ok(()) => self.take(step.then(State::Delivered)).await,
            Err(error) if error.cause == Cause::Unavailable => Err(error),
            Err(error) => {
                self.refuse(
                    step,
                    Cause::Invalid.because(format!("the command cannot be passed on to its edge: {error}")),
                )
                .await
            }
        }
    }

    async fn refuse(&self, last: Step, error: DeviceError) -> Result<bool> {
        let (step, Router { cluster, config, refused, .. }) = (last.then(State::Refusing), &*self.router);
        if !self.take(step).await? {
            return Ok(false);
        } else if let Some(record) = self.command.failure(&config.topics, &self.tenant.id, &error, cluster.now_ms()) {
            cluster.create(&record.topic, None, &[]).await?;
            match cluster.queue(record).await?.await {
                Err(error) if error.retryable() => return Err(error.into()),
                Err(error) => tracing::warn!(%error, "the failure of a command cannot be reported"),
                Ok(_) => {}
            }
        }
        refused(1);
        tracing::debug!(tenant = self.tenant.id, device = self.command.device, %error, "a command is refused");
        self.take(step.then(State::Refused)).await
    }

    /// Returns false if the courier is in its line already.
    fn join_line(&mut self) -> bool {
        if std::mem::replace(&mut self.is_in_line, true) {
            return false;
        }
        let mut pending = self.router.pending.lock();
        let line = pending
            .lines
            .entry(self.line())
            .or_insert_with(|| Line { couriers: Default::default(), busy_until: Instant::now() });
        let rank = (self.id.timestamp_ms, self.id.offset);
        line.couriers.insert(line.couriers.partition_point(|(other, _)| *other <= rank), (rank, self.wake.clone()));
        true
    }

    fn leave_line(&mut self) {
        let (mut pending, key) = (self.router.pending.lock(), self.line());
        let Some(line) = pending.lines.get_mut(&key).filter(|_| std::mem::take(&mut self.is_in_line)) else { return };
        line.couriers
            .iter()
            .position(|(_, wake)| Arc::ptr_eq(wake, &self.wake))
            .map(|place| line.couriers.remove(place));
        match line.couriers.front() {
            Some((_, next)) => next.notify_one(),
            None => drop(pending.lines.remove(&key)),
        }
    }

    fn finish(&mut self) {
        self.leave_line();
        let mut pending = self.router.pending.lock();
        pending.partitions.get_mut(&self.id.partition).map(|progress| progress.open.remove(&self.id.offset));
        pending.bytes.entry(self.memory.0.clone()).and_modify(|bytes| *bytes -= self.memory.1);
        (self.router.waiting)(-1);
        self.router.has_room.notify_one();
    }
}
