//! Begins or continues the session of a client that has logged in.

use std::{sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{Connection, outbound::Outbound};
use crate::{
    broker::Broker,
    delivery::Subscriber,
    identity::Identity,
    login::{Login, negotiate},
    message::Message,
    packet::Connect,
    refusal::{Reason, Result},
    session::{Lifetime, Session, Will},
    socket::Socket,
    timer::Timer,
};

/// A credential that lasts longer does not end its connection.
const LOGIN_MAX_MS: i64 = 10 * 365 * 86_400_000;

impl<'a> Connection<'a> {
    /// Takes the session and queues CONNACK.
    pub async fn open(
        broker: &'a Broker,
        socket: &'a mut Socket,
        mut connect: Box<Connect>,
        Login { actor, expires_ms, device }: Login,
    ) -> Result<Box<Self>> {
        let (services, cluster, is_v5) = (&broker.services, &broker.services.cluster, socket.out.is_v5());
        let properties = negotiate(services, &mut connect, socket)?;
        let has_stored_password = connect.password.is_some()
            && connect.user.as_deref() == Some(actor.user())
            && cluster.broker.has_user(actor.user());
        let mut identity = Identity::new(services.clone(), &actor, std::mem::take(&mut connect.client_id));
        // Mosquitto admits a client whose will has one of the broker's names. The log mentions that will when it is due.
        connect
            .will
            .iter()
            .filter(|(will, _)| !crate::name::is_reserved(&will.name))
            .try_for_each(|(will, _)| broker.publisher(&identity).check_will(will))?;
        let mut claim = broker.sessions.enter(&identity.actor.principal, &identity.client_id).await;
        if has_stored_password {
            broker.users.lock().insert(identity.actor.principal.clone());
            Reason::BadLogin.unless(cluster.broker.has_user(identity.actor.user()), "the user was removed")?;
        }
        claim.acquire().await?;

        let (stored, now_ms) = (claim.stored(), cluster.now_ms());
        let must_save = stored.is_some() || connect.will.is_some() || connect.session_expiry_s > 0;
        if stored.is_none() && must_save {
            broker.sessions.check_space(&identity)?;
        }
        let mut earlier = stored.unwrap_or_default();
        let continues = !connect.clean_start && !earlier.lifetime.has_expired(now_ms);
        if !continues || earlier.lifetime.due_ms(now_ms) <= now_ms {
            broker.publish_will(&mut claim, &mut earlier).await?;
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
        let mut outbound = Outbound::new(&connect, is_v5, services.config.aliases_max);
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

        let subscriber = Arc::new(Subscriber { identity, signal: claim.signal.clone(), outbox: Mutex::default() });
        let (subscriptions, positions) =
            (std::mem::take(&mut session.subscriptions), std::mem::take(&mut session.positions));
        let shared: Vec<_> = subscriptions.iter().filter(|one| one.is_shared()).cloned().collect();
        let starts = broker.hub.resume(&subscriber, subscriptions, &positions, &ends);
        let included = if starts.is_empty() { Ok(()) } else { broker.retained.include(&starts).await };
        included
            .and_then(|()| socket.out.accept_connection(continues, &properties))
            .inspect_err(|_| drop(broker.hub.unsubscribe(&subscriber, None)))?;
        shared.iter().for_each(|one| broker.shared.join(&subscriber, one, outbound.window));
        let left_ms = expires_ms.map(|expires_ms| expires_ms.saturating_sub(now_ms).clamp(0, LOGIN_MAX_MS) as u64);
        let silence_max = Duration::from_millis(u64::from(connect.keep_alive_s) * 1500);
        Ok(Box::new(Self {
            session: Session { flights: Vec::new(), ..session },
            inbound: Default::default(),
            heard_at: Instant::now(),
            login_ends_at: left_ms.map(|ms| Instant::now() + Duration::from_millis(ms)),
            must_save: false,
            ending: None,
            has_stored_password,
            device,
            save_at: None,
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
