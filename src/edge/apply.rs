//! `tidemark edge apply`, and what it shares with a rollback and a removal: the plan, and the wait for the sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use clap::Args;
use serde_json::json;
use tidemark_assembly::managed::users;
use tidemark_link::{
    Operator,
    settings::{
        Document, FirstSites, HELD, SettingsChange, SettingsPlan, SettingsRequest, SettingsState, SiteSettings,
    },
};
use tokio::time::{Instant, sleep};

use super::{command::Shared, recovery::Recovery};
use crate::{failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark edge apply bakeries.toml                  prints the plan
  tidemark edge apply bakeries.toml --yes
  tidemark edge apply bakeries.toml --yes --first 3  three sites first; the others follow if these work

The file selects sites by their labels, and has sections for topics, routes, queues, users, bridges, mqtt and link:
  select = { kind = \"bakery\" }
  [topics.sensors]
  config = { \"retention.ms\" = \"2592000000\" }
  mirror = false

Only sites that run with --managed take it. The command waits for those that are online or go first, and its exit code is 1 if one \
fails. The others get it when they connect. docs/fleet.md has all keys. With --json:
  {\"document\":\"bakeries\",\"revision\":1,\"committed\":true,\"changes\":[\"+ [topics.sensors]\"],\"first_sites\":null,\"sites\":{\"plant-7\":\"applied\"}}";

pub(super) const REVERTED: &str = "a site restores its earlier value for each one that is removed; a shorter retention deletes records, and a \
                                   topic that no longer has mirror = false goes up with all its records";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the command waits while no site makes progress.
const STALL_MAX: Duration = Duration::from_secs(120);
const NAMES_SHOWN_MAX: usize = 10;

/// Gives settings to the sites that a file selects
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Apply {
    /// A TOML file
    file: PathBuf,
    /// The name of the document, which replaces an earlier one with that name [default: the file's, without its extension]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    rollout: Rollout,
}

#[derive(Debug, Args)]
pub(crate) struct Rollout {
    /// Make the change; without this, the command only prints its plan
    #[arg(long, short)]
    yes: bool,
    /// Give the change to this many sites first, or to these; it stops spreading if one of them fails or gets a new problem
    #[arg(long, value_name = "N|EDGE,…", value_parser = first_sites)]
    first: Option<FirstSites>,
    /// How long the first sites must work with the change [default: 30s]
    #[arg(long, value_name = "SPAN", requires = "first", value_parser = time::span)]
    watch: Option<Duration>,
    /// Give a change that still waits for its first sites to all others
    #[arg(long, conflicts_with = "first")]
    all: bool,
    /// Return once the core has stored the change
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    shared: Shared,
}

fn first_sites(text: &str) -> Result<FirstSites, &'static str> {
    match text.parse() {
        Ok(0) => Err("at least one site must go first"),
        Ok(count) => Ok(FirstSites::Count(count)),
        Err(_) => Ok(FirstSites::Named(text.split(',').map(|name| name.trim().to_owned()).collect())),
    }
}

impl Apply {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let name =
            self.name.unwrap_or_else(|| self.file.file_stem().unwrap_or_default().to_string_lossy().into_owned());
        let mut document = super::document::read(&self.file)?;
        if document.settings.values().all(|values| !values.contains_key(users::PASSWORD)) {
            return self.rollout.run(name, SettingsChange::Put(document)).await;
        }
        let cluster = self.rollout.shared.operator().await?.0.admin().describe_cluster().await?;
        if !self.rollout.shared.bootstrap.protects_passwords(&cluster) {
            return Err(Failure::new("the passwords would cross the network unencrypted")
                .next("connect with TLS: --client-config certs/admin/client.properties"));
        }
        for (item, values) in &mut document.settings {
            if let Some((user, password)) = item.strip_prefix("users.").zip(values.get_mut(users::PASSWORD)) {
                *password = users::salted(&cluster.cluster_id, user, password);
            }
        }
        self.rollout.run(name, SettingsChange::PutWithSecrets(document)).await
    }
}

/// Returns a line for each value of a document, in the terms in which sites store them.
pub(super) fn lines_of(document: Option<&Document>) -> BTreeSet<String> {
    let Some(Document { select, settings }) = document else { return BTreeSet::new() };
    let mut lines = BTreeSet::from([format!("[select] {}", selector(select))]);
    for (item, values) in settings {
        lines.insert(format!("[{item}]"));
        lines.extend(values.iter().map(|(key, value)| format!("[{item}] {key} = {}", json!(value))));
    }
    lines
}

pub(super) fn selector(select: &BTreeMap<String, Vec<String>>) -> String {
    let each = select.iter().map(|(name, values)| format!("{name}={}", values.join("|")));
    each.reduce(|all, next| format!("{all},{next}")).unwrap_or_else(|| "all sites".to_owned())
}

pub(super) fn named<'a>(sites: impl IntoIterator<Item = &'a String>) -> String {
    let all: Vec<_> = sites.into_iter().map(String::as_str).collect();
    let more =
        all.len().checked_sub(NAMES_SHOWN_MAX + 1).map(|more| format!(" and {} more", more + 1)).unwrap_or_default();
    all[..all.len().min(NAMES_SHOWN_MAX)].join(", ") + &more
}

/// Counts sites by their states.
pub(super) fn tally<'a>(sites: impl Iterator<Item = &'a SiteSettings>) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    sites.for_each(|site| *counts.entry(site.state.max(SettingsState::Applied)).or_default() += 1);
    counts
        .iter()
        .map(|(state, count)| format!("{count} {state}"))
        .reduce(|all, next| format!("{all}, {next}"))
        .unwrap_or_else(|| "none".to_owned())
}

impl Rollout {
    pub(super) async fn run(self, name: String, change: SettingsChange) -> Result<(), Failure> {
        let (operator, wait_ms) =
            (self.shared.operator().await?, self.watch.map_or(30_000, |span| span.as_millis() as u64));
        let request = SettingsRequest {
            name: name.clone(),
            change,
            first: self.first.clone(),
            wait_ms,
            releases: self.all,
            commits: self.yes,
        };
        let mut plan = operator.change_settings(request).await?;
        let [old, new] = [&plan.before, &plan.after].map(|stored| lines_of(stored.current.as_ref()));
        let mut changes: Vec<_> = old
            .difference(&new)
            .map(|line| format!("- {line}"))
            .chain(new.difference(&old).map(|line| format!("+ {line}")))
            .collect();
        changes.sort_by_cached_key(|line| line[2..].split(" = ").next().map(str::to_owned));
        let first_sites = plan.after.first_sites.clone();
        if !self.shared.json {
            describe(&name, &plan, &changes).iter().try_for_each(|line| output::print_line(line))?;
        }
        let mut outcome = Ok(());
        if self.yes {
            outcome = self.await_sites(&operator, &name, &mut plan).await;
        } else {
            super::deletions::warnings(&operator, &plan).await.iter().for_each(|line| output::note(line));
        }
        let sites: BTreeMap<_, _> = plan.sites.iter().map(|(site, own)| (site, own.state)).collect();
        let object = json!({ "document": name, "revision": plan.after.revision, "committed": self.yes, "changes": changes, "first_sites": first_sites, "sites": sites });
        let text = match self.yes {
            true => format!(
                "revision {} of {name} is stored; its sites: {}",
                plan.after.revision,
                tally(plan.sites.values())
            ),
            false => "nothing was changed; add --yes to do this".to_owned(),
        };
        output::result(self.shared.json, &object, &text)?;
        outcome
    }

    /// Updates the plan until the sites that are online have answered, or a first site has failed.
    async fn await_sites(&self, operator: &Operator, name: &str, plan: &mut SettingsPlan) -> Result<(), Failure> {
        let (mut progress, mut line_due, mut recovery) =
            ((String::new(), Instant::now()), Instant::now() + LINE_INTERVAL, Recovery::default());
        loop {
            let stored = operator.documents().await?.remove(name).filter(|own| own.revision == plan.after.revision);
            plan.after = stored.ok_or_else(|| Failure::new(format!("somebody else has changed {name} meanwhile")))?;
            let (mut now, first) = (operator.describe(None).await?.sites, plan.after.first_sites.as_ref());
            now.retain(|site, _| plan.sites.contains_key(site));
            for (_, own) in now.iter_mut().filter(|(site, _)| first.is_some_and(|first| !first.contains(*site))) {
                (own.state, own.failures) = (SettingsState::Pending, Vec::new());
            }
            plan.sites = now;
            if let Some(gone) = first.into_iter().flatten().find(|site| !plan.sites.contains_key(*site)) {
                return Err(Failure::new(format!("the change waits for {gone}, which it no longer selects"))
                    .next("repeat the command with another --first, or with --all"));
            }
            let in_state = |state| plan.sites.iter().filter(move |(_, own)| own.state == state);
            let is_open = recovery.is_likely(plan.sites.iter().map(|(site, own)| (site, own.state)), Instant::now())
                || match first {
                    Some(_) => in_state(SettingsState::Failed).next().is_none(),
                    None => in_state(SettingsState::Pending).any(|(_, own)| own.is_online),
                };
            if self.no_wait || !is_open {
                return conclude(name, plan);
            } else if std::mem::replace(&mut progress.0, tally(plan.sites.values())) != progress.0 {
                progress.1 = Instant::now();
            } else if progress.1.elapsed() > STALL_MAX + Duration::from_millis(plan.after.wait_ms) {
                return Err(Failure::new("some sites have not answered yet")
                    .next("the change goes on; `tidemark edge list --state pending` shows them"));
            }
            if Instant::now() >= line_due {
                line_due = Instant::now() + LINE_INTERVAL;
                let mut line = progress.0.clone();
                if let Some(first) = first {
                    line += &format!("; the others wait for {}", named(first));
                    let offline = named(first.iter().filter(|site| !plan.sites[*site].is_online));
                    line.extend((!offline.is_empty()).then(|| format!("; these first sites are offline: {offline}")));
                }
                output::note(&line);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn describe(name: &str, SettingsPlan { before, after, sites }: &SettingsPlan, changes: &[String]) -> Vec<String> {
    let mut lines = vec![match (&before.current, &after.current) {
        _ if changes.is_empty() && before.first_sites.is_some() && after.first_sites.is_none() => {
            format!("the last change of {name} goes to all its sites, although the first ones have not confirmed it")
        }
        _ if changes.is_empty() => format!("the document {name} stays as it is"),
        (None, _) => format!("the document {name} is new:"),
        (_, None) => format!("the document {name} is removed:"),
        _ => format!("the document {name} changes:"),
    }];
    lines.extend(changes.iter().map(|line| format!("  {line:.300}")));
    let (selected, others): (Vec<_>, Vec<_>) = sites
        .keys()
        .partition(|site| after.current.as_ref().is_some_and(|own| own.selects(site, &sites[*site].labels)));
    if changes.iter().any(|line| line.starts_with('-')) {
        lines.push(REVERTED.to_owned());
    }
    lines.extend(after.current.as_ref().map(|_| match selected.len() {
        0 => "it selects no site yet; `tidemark edge set NAME --label KEY=VALUE` labels one".to_owned(),
        count => format!("it selects {count} of the sites: {}", named(selected)),
    }));
    lines.extend(
        (!others.is_empty())
            .then(|| format!("these sites lose its settings, and keep their topics: {}", named(others))),
    );
    lines.extend(after.first_sites.as_ref().map(|first| format!("these sites go first: {}", named(first))));
    let unmanaged = named(sites.iter().filter(|(_, own)| own.is_online && !own.is_managed).map(|(site, _)| site));
    lines.extend(
        (!unmanaged.is_empty())
            .then(|| format!("these sites ignore it, because they run without --managed: {unmanaged}")),
    );
    lines
}

fn conclude(name: &str, SettingsPlan { after, sites, .. }: &SettingsPlan) -> Result<(), Failure> {
    let sentences = sites
        .iter()
        .flat_map(|(site, own)| own.failures.iter().chain(&own.notes).map(move |text| format!("{site}: {text}")));
    sentences.take(2 * NAMES_SHOWN_MAX).for_each(|line| output::note(&line));
    let absent = sites.iter().filter(|(_, own)| !own.is_online && own.state == SettingsState::Pending);
    let first = after.first_sites.as_ref();
    let offline = named(absent.map(|(site, _)| site).filter(|site| first.is_none_or(|first| first.contains(*site))));
    if !offline.is_empty() {
        let others = if first.is_some() { "; the others wait for them" } else { "" };
        output::note(&format!("these sites get the change when they connect: {offline}{others}"));
    }
    let failed = named(sites.iter().filter(|(_, own)| own.state == SettingsState::Failed).map(|(site, _)| site));
    let spread = if after.first_sites.is_some() { ", so it does not spread until it succeeds there" } else { "" };
    if failed.is_empty() {
        return Ok(());
    }
    if sites.values().flat_map(|own| &own.failures).any(|failure| failure.contains(HELD)) {
        return Err(Failure::new(format!("the change is held at {failed}")).next(format!(
            "apply a corrected file with --first, or run `tidemark edge settings rollback {name} --yes`; if the problem has another \
             cause, repeat the command with --all in the place of --first"
        )));
    }
    Err(Failure::new(format!("the change has failed at {failed}{spread}"))
        .next(format!("the sites keep trying, and `tidemark edge list --state failed` shows those that still fail; if the cause is in \
         the file, apply a corrected one, or run `tidemark edge settings rollback {name} --yes`")))
}
