//! Begins or continues the session of a client that has logged in.

use std::{sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{Connection, inbound::adapt, outbound::Outbound};
use crate::{
    broker::Broker,
    clients::Presence,
    delivery::{Snapshot, Subscriber},
    identity::Identity,
    login::{Login, negotiate},
    message::Message,
    name,
    packet::Connect,
    refusal::Result,
    session::{Lifetime, Session, Will},
    socket::Socket,
    timer::Timer,
};

/// A credential that lasts longer does not end its connection.
const LOGIN_MAX_MS: i64 = 10 * 365 * 86_400_000;

/// Mosquitto admits a client whose will it would refuse, and so does every port for the will of a bridge.
fn admit_will(broker: &Broker, identity: &Identity, connect: &mut Connect) -> Result {
    let Some((will, _)) = &mut connect.will else { return Ok(()) };
    let is_tolerated = identity.policy.is_some() || name::is_of_system(&will.name) || name::is_reserved(&will.name);
    match adapt(identity.limits(), will).and_then(|()| broker.publisher(identity).check_will(will)) {
        Err(refusal) if is_tolerated => {
            broker.services.warn(format_args!("the will of {identity} is dropped: {refusal}"));
            connect.will = None;
            Ok(())
        }
        checked => checked,
    }
}

impl<'a> Connection<'a> {
    /// Takes the session and queues CONNACK.
    pub async fn open(
        broker: &'a Broker,
        socket: &'a mut Socket,
        mut connect: Box<Connect>,
        Login { actor, expires_ms, ended: login_ended, device, policy, password, tenant_acls }: Login,
    ) -> Result<Box<Self>> {
        let (services, cluster, is_v5) = (&broker.services, &broker.services.cluster, socket.out.is_v5());
        let properties = negotiate(services, &mut connect, socket, policy.as_deref())?;
        let mut identity = Identity::new(services.clone(), &actor, std::mem::take(&mut connect.client_id));
        (identity.policy, identity.tenant_acls) = (policy, tenant_acls);
        admit_will(broker, &identity, &mut connect)?;
        // This takes the session from any other connection, here or at another broker.
        let mut claim = broker.sessions.enter(&identity.actor.principal, &identity.client_id).await;
        claim.acquire(|| socket.may_be_abandoned()).await?;
        // The claim may have waited for seconds.
        socket.drop_late_login(&mut connect).await?;

        let (stored, now_ms) = (claim.stored(), cluster.now_ms());
        let must_save = stored.is_some() || connect.will.is_some() || connect.session_expiry_s > 0;
        if stored.is_none() && must_save {
            broker.sessions.check_space(&identity)?;
        }
        let mut earlier = stored.unwrap_or_default();
        let continues = !connect.clean_start && !earlier.lifetime.has_expired(now_ms);
        if !continues || earlier.lifetime.due_ms(now_ms) <= now_ms {
            broker.publish_will(&mut claim, &mut earlier, false).await?;
        }
        let (mut session, ended) = match continues {
            true => (earlier, Vec::new()),
            false => (
                Session { ticket: cluster.client.environment().random().u64() as i64, ..Session::default() },
                earlier.subscriptions,
            ),
        };
        let last_epoch = session.lifetime.epoch;
        identity.adopt_former_rules(continues.then_some((last_epoch, &session.positions)));
        let ends = broker.hub.ends(&identity, &session.subscriptions).await?;
        broker.hub.report_abandoned(&identity, &session.positions, &ends).await;
        identity.add_first_positions(&session.subscriptions, last_epoch, &ends, &mut session.positions);
        let mut outbound = Outbound::new(&connect, is_v5, &identity);
        outbound.restore(broker, &identity, &session).await?;
        let (will, will_delay_s) = connect.will.take().unzip();
        session.will = will.map(|content| {
            Box::new(Will { message: Message { content, ..Message::default() }, address: identity.actor.address })
        });
        session.lifetime = Lifetime { expiry_s: connect.session_expiry_s, will_delay_s, ..Lifetime::default() };
        if must_save {
            claim.save(&session).await?;
        }
        broker.delete_unused_groups(identity.scope(), &ended).await?;

        let subscriber = Arc::new(Subscriber {
            identity,
            signal: claim.signal.clone(),
            in_flight: 0.into(),
            outbox: Mutex::default(),
        });
        let (subscriptions, positions) =
            (std::mem::take(&mut session.subscriptions), std::mem::take(&mut session.positions));
        let shared: Vec<_> = subscriptions.iter().filter(|one| one.is_shared()).cloned().collect();
        let wants_figures = subscriptions.iter().any(|one| name::is_of_system(&one.filter));
        let snapshot = Snapshot { subscriptions, positions, sent_ahead: session.sent_ahead };
        let starts = broker.hub.resume(&subscriber, snapshot, &ends);
        let included = if starts.is_empty() { Ok(()) } else { broker.retained.include(&starts).await };
        included
            .and_then(|()| socket.out.accept_connection(continues, &properties))
            .inspect_err(|_| drop(broker.hub.unsubscribe(&subscriber, None)))?;
        shared.iter().for_each(|one| broker.shared.join(&subscriber, one, outbound.window));
        let (version, is_persistent) = (socket.out.version, connect.session_expiry_s > 0);
        broker.clients.add(Presence {
            subscriber: subscriber.clone(),
            version,
            since_ms: now_ms,
            is_persistent,
            password,
        });
        if wants_figures {
            broker.sys.subscribe(&subscriber, None);
        }
        let left_ms = expires_ms.map(|expires_ms| expires_ms.saturating_sub(now_ms).clamp(0, LOGIN_MAX_MS) as u64);
        let silence_max = Duration::from_millis(u64::from(connect.keep_alive_s) * 1500);
        Ok(Box::new(Self {
            session: Session { flights: Vec::new(), ..session },
            inbound: Default::default(),
            heard_at: Instant::now(),
            login_ends_at: left_ms.map(|ms| Instant::now() + Duration::from_millis(ms)),
            must_save: false,
            ending: None,
            dialed: None,
            is_bridge: connect.is_bridge,
            login_ended,
            device,
            save_at: None,
            has_progressed: false,
            timer: Timer::new(silence_max),
            broker,
            socket,
            claim,
            subscriber,
            outbound,
            silence_max,
        }))
    }
}
