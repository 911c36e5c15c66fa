//! Handles CONNECT: the login, and the session that begins or continues.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tidemark_gateway::{ANONYMOUS, Credential, LoginFailure, Logins, embedded::Actor};
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{Connection, outbound::Outbound};
use crate::{
    broker::Broker,
    delivery::Subscriber,
    identity::Identity,
    message::Message,
    packet::{
        Connect,
        property::{self, Value},
    },
    refusal::{Reason, Result},
    session::{Lifetime, Session, Will},
    socket::Socket,
};

const CLIENT_ID_BYTES_MAX: usize = 1024;
/// A credential that lasts longer does not end its connection.
const LOGIN_MAX_MS: i64 = 10 * 365 * 86_400_000;

/// A client, and when its credential expires.
pub(crate) type Login = (Actor, Option<i64>);

pub(crate) async fn log_in(logins: &dyn Logins, connect: &Connect, address: IpAddr) -> Result<Login> {
    let password = connect.password.as_deref().filter(|password| logins.checks_credentials() && !password.is_empty());
    let credential = match password.map(|password| String::from_utf8_lossy(password).into_owned()) {
        None => Credential::None,
        // A JWT begins with `{"` in Base64.
        Some(token) if token.starts_with("ey") && token.len() > 100 && token.split('.').count() == 3 => {
            Credential::Token(token)
        }
        Some(password) => Credential::Password { user: connect.user.clone().unwrap_or_default(), password },
    };
    match logins.log_in(credential, address).await {
        Ok(None) => Ok((Actor { principal: ANONYMOUS.into(), address }, None)),
        Ok(Some(caller)) => Ok((Actor { principal: caller.identity.principal, address }, caller.identity.expires_ms)),
        Err(LoginFailure::Rejected) if password.is_none() => {
            Err(Reason::NotAuthorized.because("the broker requires a login"))
        }
        Err(LoginFailure::Rejected) => {
            Err(Reason::BadLogin.because("the user name, the password or the token is wrong"))
        }
        Err(LoginFailure::Unavailable(error)) => Err(error.into()),
    }
}

impl<'a> Connection<'a> {
    /// Takes the session and queues CONNACK.
    pub async fn open(
        broker: &'a Broker,
        socket: &'a mut Socket,
        mut connect: Box<Connect>,
        (actor, expires_ms): Login,
    ) -> Result<Box<Self>> {
        let (services, cluster, is_v5) = (&broker.services, &broker.services.cluster, socket.out.is_v5());
        let properties = negotiate(broker, &mut connect, is_v5)?;
        let identity = Identity::new(services.clone(), actor, std::mem::take(&mut connect.client_id));
        connect.will.iter().try_for_each(|(will, _)| broker.publisher(&identity).check(will).map(drop))?;
        let mut claim = broker.sessions.enter(&identity.actor.principal, &identity.client_id).await;
        claim.acquire().await?;

        let (stored, now_ms) = (claim.stored(), cluster.now_ms());
        let must_save = stored.is_some() || connect.will.is_some() || connect.session_expiry_s > 0;
        if stored.is_none() && must_save {
            broker.check_session_space()?;
        }
        let mut earlier = stored.unwrap_or_default();
        let continues = !connect.clean_start && !earlier.lifetime.has_expired(now_ms);
        if !continues || earlier.lifetime.due_ms(now_ms) <= now_ms {
            broker.publish_will(&claim, &mut earlier).await?;
        }
        let (mut session, ended) = match continues {
            true => (earlier, Vec::new()),
            false => (
                Session { ticket: cluster.client.environment().random().u64() as i64, ..Session::default() },
                earlier.subscriptions,
            ),
        };
        let ends = if session.subscriptions.is_empty() {
            Default::default()
        } else {
            broker.hub.ends(&session.subscriptions).await?
        };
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
        broker.delete_unused_groups(&ended).await?;
        socket.out.accept_connection(continues, &properties)?;

        let subscriber = Arc::new(Subscriber { identity, signal: claim.signal.clone(), outbox: Mutex::default() });
        let (subscriptions, positions) =
            (std::mem::take(&mut session.subscriptions), std::mem::take(&mut session.positions));
        subscriptions
            .iter()
            .filter(|one| one.is_shared())
            .for_each(|one| broker.shared.join(&subscriber, one, outbound.window));
        if !subscriptions.is_empty() {
            broker.hub.resume(&subscriber, subscriptions, &positions, &ends);
        }
        let left_ms = expires_ms.map(|expires_ms| expires_ms.saturating_sub(now_ms).clamp(0, LOGIN_MAX_MS) as u64);
        let silence_max = Duration::from_millis(u64::from(connect.keep_alive_s) * 1500);
        Ok(Box::new(Self {
            session: Session { flights: Vec::new(), ..session },
            inbound: Default::default(),
            heard_at: Instant::now(),
            login_ends_at: left_ms.map(|ms| Instant::now() + Duration::from_millis(ms)),
            must_save: false,
            save_at: None,
            timer: Box::pin(sleep(silence_max)),
            broker,
            socket,
            claim,
            subscriber,
            outbound,
            silence_max,
        }))
    }
}

impl Broker {
    pub(super) fn check_session_space(&self) -> Result {
        let has_space = self.sessions.table.bytes() < self.services.config.sessions_bytes_max;
        Reason::QuotaExceeded.unless(has_space, "the stored sessions have reached tidemark.mqtt.sessions.bytes.max")
    }
}

/// Replaces the values that the broker decides, and returns the properties of CONNACK.
fn negotiate(broker: &Broker, connect: &mut Connect, is_v5: bool) -> Result<Vec<u8>> {
    let (config, mut properties) = (&broker.services.config, Vec::new());
    Reason::InvalidClientId
        .unless(connect.client_id.len() <= CLIENT_ID_BYTES_MAX, "the client id has more than 1,024 bytes")?;
    if connect.client_id.is_empty() {
        Reason::InvalidClientId.unless(is_v5 || connect.clean_start, "a persistent session needs a client id")?;
        connect.client_id = format!("auto-{}", broker.services.cluster.client.environment().random().uuid());
        property::put(&mut properties, property::ASSIGNED_CLIENT_ID, Value::Bytes(connect.client_id.as_bytes()));
    }
    if !is_v5 && !connect.clean_start {
        connect.session_expiry_s = config.session_expiry_s;
    }
    let asked_s = connect.keep_alive_s;
    connect.keep_alive_s = if asked_s == 0 { config.keep_alive_max_s } else { asked_s.min(config.keep_alive_max_s) };
    for (id, value, implied) in [
        (property::SERVER_KEEP_ALIVE, connect.keep_alive_s, asked_s),
        (property::RECEIVE_MAXIMUM, config.receive_max, u16::MAX),
        (property::TOPIC_ALIAS_MAXIMUM, config.aliases_max, 0),
    ] {
        if value != implied {
            property::put(&mut properties, id, Value::Number(value.into()));
        }
    }
    property::put(&mut properties, property::MAXIMUM_PACKET_SIZE, Value::Number(config.packet_bytes_max));
    Ok(properties)
}
