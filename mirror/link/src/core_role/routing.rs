//! Finds the site and the broker for a service, by the rules and the load.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    StreamExt,
    stream::{FuturesUnordered, unfold},
};
use tidemark_client::wire::edge::ServiceRights;
use tokio::{
    io::{AsyncRead, ReadBuf, ReadHalf},
    time::{Instant, sleep},
};

use super::{
    Core,
    registry::{EDGE, EdgeRow, RULE},
};
use crate::{
    config::{CORE, KAFKA, check_service},
    error::{ErrorKind, Result, refused, temporary, within},
    host::{RightsOfEdge, Wire},
    message::{Opened, Request, Rule, ServiceRequest, ask, encode},
    rows,
};

/// How long a provider may take.
const PROVIDER_MAX: Duration = Duration::from_secs(12);
/// After this time the next provider is asked as well, and the first answer counts.
const NEXT_PROVIDER_AFTER: Duration = Duration::from_secs(1);
/// A provider that has failed, or was slower than a later one, is asked last for this time.
const SUSPECT_FOR: Duration = Duration::from_secs(30);

fn names(patterns: &[String], site: &str) -> bool {
    patterns.iter().any(|pattern| {
        pattern.strip_suffix('*').map_or(pattern == site, |start| site.starts_with(start) && site != CORE)
    })
}

/// The reading half of a stream that counts towards the load of its provider.
struct Counted(ReadHalf<Wire>, #[allow(dead_code, reason = "held for its drop")] Arc<()>);

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl Core {
    /// Whether a service is one of this core's edges or rules.
    pub fn knows(&self, service: &str) -> bool {
        let key = service.split_once('/').map_or_else(|| format!("{RULE}{service}"), |(site, _)| EdgeRow::key(site));
        self.registry.rows().contains_key(&key)
    }

    /// Returns the sites at which a service may be used. `consumer` is an edge, or `None` for the core.
    fn providers(&self, service: &str, consumer: Option<&str>) -> Result<Vec<String>> {
        let ((site, name), rows) = (check_service(service)?, self.registry.rows());
        let rule: Rule = rows::get(&rows, &format!("{RULE}{name}")).unwrap_or_default();
        let command = format!("`tidemark edge service set {name} --providers SITE,… --consumers EDGE,…`");
        match (site, consumer) {
            (_, Some(_)) if name == KAFKA => Err(refused("only the core may use the log of an edge")),
            (_, Some(edge))
                if !names(&rule.consumers, edge) || site.is_some_and(|site| !names(&rule.providers, site)) =>
            {
                Err(refused(format!("no rule lets the edge {edge} use {service}; {command} in the core makes one")))
            }
            (Some(site), _) => Ok(vec![site.to_owned()]),
            (None, _) if rule.providers.is_empty() => {
                Err(refused(format!("no rule names the providers of {name}; write SITE/{name}, or run {command}")))
            }
            (None, _) => {
                let sites = rows.keys().filter_map(|key| key.strip_prefix(EDGE)).chain([CORE]);
                Ok(sites.filter(|site| names(&rule.providers, site)).map(str::to_owned).collect())
            }
        }
    }

    /// Resolves when an edge may no longer use `SITE/NAME`.
    pub(super) async fn withdrawal(&self, service: &str, consumer: &str) {
        let mut changes = self.registry.subscribe();
        while self.providers(service, Some(consumer)).is_ok() && changes.changed().await.is_ok() {}
    }

    /// Returns what the rules allow an edge, now and after each change of them.
    pub(super) fn follow_rights(&self, edge: &str) -> RightsOfEdge {
        unfold((self.registry.subscribe(), edge.to_owned(), None), |(mut changes, edge, mut known)| async move {
            let has_changed = |rows: &_| {
                let rules = Vec::from_iter(rows::range(rows, RULE).map(|(key, row)| (key.to_owned(), row.clone())));
                known.replace(rules) != known
            };
            let rules: Vec<(String, Rule)> = rows::under(&*changes.wait_for(has_changed).await.ok()?, RULE);
            let rights = rules.into_iter().map(|(name, Rule { providers, consumers })| {
                (
                    name,
                    ServiceRights {
                        provides: names(&providers, &edge),
                        consumes: names(&consumers, &edge),
                        reaches_core: names(&providers, CORE),
                    },
                )
            });
            Some((rights.filter(|(_, own)| own.provides || own.consumes).collect(), (changes, edge, known)))
        })
        .boxed()
    }

    /// Returns the brokers through which a site's service can be reached now.
    fn brokers_for(&self, site: &str, name: &str, is_for_copies: bool) -> Result<Vec<i32>> {
        let (brokers, name) = (self.brokers(), &name.to_owned());
        let form = if name == KAFKA { "" } else { "=HOST:PORT" };
        let hidden = || refused(format!("the site {site} does not expose {name}; start it with --expose {name}{form}"));
        if site == CORE {
            let ids: Vec<i32> =
                brokers.iter().filter(|(_, row, _)| row.services.contains(name)).map(|(id, ..)| *id).collect();
            return Some(ids).filter(|ids| !ids.is_empty()).ok_or_else(hidden);
        } else if EdgeRow::of(&self.registry.rows(), site)?.is_revoked {
            return Err(refused(format!("the edge {site} was revoked")));
        }
        match self.presence(site).filter(|presence| presence.is_online(&brokers)) {
            Some(presence) if presence.hello.services.contains(name) => Ok(vec![presence.broker]),
            Some(presence) if is_for_copies && name == KAFKA && presence.hello.past.is_some() => {
                Ok(vec![presence.broker])
            }
            Some(_) => Err(hidden()),
            None => Err(temporary(format!("the edge {site} is offline"))),
        }
    }

    /// Opens a stream at the provider with the fewest open ones, or else at the next. Also returns its `SITE/NAME`.
    pub async fn open_service(&self, request: ServiceRequest, consumer: Option<&str>) -> Result<(Opened, String)> {
        let audit = |event, subject: &str| {
            request
                .caller
                .iter()
                .filter(|_| !request.is_check)
                .for_each(|caller| self.site.host.audit(caller, event, subject))
        };
        let (named_site, name) = check_service(&request.service)?;
        let sites =
            self.providers(&request.service, consumer).inspect_err(|_| audit("service denied", &request.service))?;
        let (mut ways, mut failure) =
            (Vec::new(), temporary(format!("no provider of {name} is online and exposes it")));
        for site in sites {
            match self.brokers_for(&site, name, request.is_for_copies) {
                Ok(brokers) => ways.extend(brokers.into_iter().map(|broker| (format!("{site}/{name}"), broker))),
                Err(error) if named_site.is_some() => return Err(error),
                Err(_) => {}
            }
        }
        let (mut attempts, mut asked) = (FuturesUnordered::new(), Vec::new());
        loop {
            if let Some((service, broker, load)) = self.least_loaded(&mut ways) {
                asked.push(service.clone());
                let request = ServiceRequest { service: service.clone(), ..request.clone() };
                attempts.push(async move { (self.open_at(broker, request).await, service, load) });
            }
            let answered = tokio::select! {
                biased;
                answered = attempts.next() => answered,
                () = sleep(NEXT_PROVIDER_AFTER), if !ways.is_empty() => continue,
            };
            match answered.ok_or_else(|| failure.clone())? {
                (Ok(Opened { wire, brokers }), service, load) => {
                    audit("service opened", &service);
                    let earlier = asked.into_iter().take_while(|other| *other != service);
                    self.suspects.lock().extend(earlier.map(|other| (other, Instant::now())));
                    let (reader, writer) = tokio::io::split(wire);
                    let wire = Box::new(tokio::io::join(Counted(reader, load), writer));
                    return Ok((Opened { wire, brokers }, service));
                }
                (Err(error), ..) if named_site.is_some() || error.kind == ErrorKind::Temporary => failure = error,
                _ => {}
            }
        }
    }

    async fn open_at(&self, broker: i32, request: ServiceRequest) -> Result<Opened> {
        match broker == self.site.config.broker_id {
            true => self.open_here(request).await,
            false => self.site.ask_peer(broker, &Request::Service(request)).await,
        }
    }

    /// Takes the next way to try, and counts it at once, so that streams which open together spread out.
    fn least_loaded(&self, ways: &mut Vec<(String, i32)>) -> Option<(String, i32, Arc<()>)> {
        let (mut loads, random) = (self.loads.lock(), self.site.client.environment().random());
        loads.retain(|_, load| Arc::strong_count(load) > 1);
        let mut suspects = self.suspects.lock();
        suspects.retain(|_, since| since.elapsed() < SUSPECT_FOR);
        let rank = |(service, broker): &(String, i32)| {
            let is_detour = service.starts_with("core/") && *broker != self.site.config.broker_id;
            (suspects.contains_key(service), loads.get(service).map_or(0, Arc::strong_count), is_detour, random.u64())
        };
        let (service, broker) = ways.swap_remove((0..ways.len()).min_by_key(|place| rank(&ways[*place]))?);
        let load = loads.entry(service.clone()).or_default().clone();
        Some((service, broker, load))
    }

    /// Opens `SITE/NAME` through this broker. The rules have been checked.
    pub async fn open_here(&self, request: ServiceRequest) -> Result<Opened> {
        let site = check_service(&request.service)?.0.unwrap_or(CORE).to_owned();
        if site == CORE {
            return self.site.open_exposed(request).await;
        }
        let wire = self.session(&site)?.mux.open(Some(&request.service))?;
        within(PROVIDER_MAX, &format!("the edge {site}"), ask(wire, encode(&Request::Service(request)))).await
    }

    /// Asks an edge for the end of its log, through the broker that holds its link.
    pub async fn open_log(&self, edge: &str, lines: usize) -> Result<Opened> {
        self.catch_up().await?;
        EdgeRow::of(&self.registry.rows(), edge)?;
        match self.presence(edge).filter(|presence| presence.is_online(&self.brokers())) {
            Some(link) if link.broker == self.site.config.broker_id => self.open_log_here(edge, lines).await,
            Some(link) => self.site.ask_peer(link.broker, &Request::Log(edge.to_owned(), lines)).await,
            None => {
                Err(refused(format!("the edge {edge} is offline; `tidemark edge status {edge}` shows its last report")))
            }
        }
    }

    pub async fn open_log_here(&self, edge: &str, lines: usize) -> Result<Opened> {
        let (wire, request) = (self.session(edge)?.mux.open(None)?, Request::Log(edge.to_owned(), lines));
        within(PROVIDER_MAX, &format!("the edge {edge}"), ask(wire, encode(&request))).await
    }
}
