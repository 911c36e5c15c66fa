//! `tidemark tenant describe` and `delete`, which both show what a tenant has.

use std::io::Write;

use clap::Args;
use serde_json::{Value, json};

use super::registry::{Access, RESPONSE_WAIT, Registry, accepted, body_of, cell, id};
use crate::{failure::Failure, output};

pub(super) const DESCRIBE: &str = r#"Examples:
  tidemark tenant describe acme

For a deleted tenant, it shows what is left. With --json:
  {"tenant":"acme","deleted":false,"enabled":true,"administrators":[],"users":[],"topics":[{"name":"hono.event.acme","partitions":1,"bytes":0,"retention-ms":604800000}],"groups":[],"routes":[],"other-routes":[],"acls":0,"sites":[],"limits":{"devices":{"used":1,"limit":null},"connections":{"used":0,"limit":null},"partitions":{"used":0,"limit":null},"disk-bytes":{"used":0,"limit":null},"produce-bytes-per-second":{"limit":null},"consume-bytes-per-second":{"limit":null}}}"#;

const DELETE: &str = r#"Examples:
  tidemark tenant delete acme                  deletes its devices, users, ACLs and routes without a confirmation
  tidemark tenant delete acme --purge          prints all that it has
  tidemark tenant delete acme --purge --yes    also deletes its topics and groups, here and at its sites

A purge also works after a deletion, and cannot be undone. A site that is offline follows when it connects. With --json:
  {"tenant":"acme","deleted":true}"#;

/// Deletes a tenant with its devices and its users
#[derive(Debug, Args)]
#[command(after_help = DELETE)]
pub(crate) struct Delete {
    /// The tenant's id
    #[arg(value_parser = id)]
    tenant: String,
    /// Also delete its records, here and at its sites
    #[arg(long)]
    purge: bool,
    /// Carry the purge out; without this, it only prints its plan
    #[arg(long, short, requires = "purge")]
    yes: bool,
    #[command(flatten)]
    access: Access,
}

fn fetch(registry: &Registry, tenant: &str) -> Result<Value, Failure> {
    Ok(body_of(&accepted(registry.exchange("GET", ["holdings", tenant, ""], &[], Vec::new(), RESPONSE_WAIT)?)?))
}

/// Says which copies with records a new tenant has got from an edge. An older broker cannot list them.
pub(super) fn note_inheritance(registry: &Registry, tenant: &str, edge: &str) {
    let holdings = fetch(registry, tenant).unwrap_or_default();
    let filled = holdings["topics"].as_array().into_iter().flatten().filter(|one| one["bytes"].as_i64() > Some(0));
    let names =
        Vec::from_iter(filled.map(|one| cell(&one["name"])).filter(|name| name.starts_with(&format!("{edge}."))));
    if !names.is_empty() {
        output::note(&format!(
            "The tenant takes over the records in {}, and a purge would delete them. If {edge} has a tenant with this id, the \
             new one replaces it.",
            names.join(", ")
        ));
    }
}

/// Returns a kind, a name and a remark for each thing.
fn rows(holdings: &Value) -> Vec<[String; 3]> {
    let all = |key: &str| holdings[key].as_array().cloned().unwrap_or_default();
    let mut rows = Vec::new();
    for (key, kind, remark) in [
        ("administrators", "administrator", ""),
        ("users", "user", ""),
        ("routes", "route", ""),
        ("other-routes", "route", "of somebody else"),
        ("groups", "group", ""),
    ] {
        rows.extend(all(key).iter().map(|name| [kind.to_owned(), cell(name), remark.to_owned()]));
    }
    rows.extend(all("topics").iter().map(|one| {
        let [partitions, bytes, ms] = ["partitions", "bytes", "retention-ms"].map(|key| cell(&one[key]));
        ["topic".to_owned(), cell(&one["name"]), format!("partitions {partitions}, bytes {bytes}, retention.ms {ms}")]
    }));
    rows.extend(all("sites").iter().map(|one| {
        [
            "site".to_owned(),
            cell(&one["edge"]),
            format!("{}; its topics there are {}", cell(&one["state"]), cell(&one["topics"])),
        ]
    }));
    rows.extend((holdings["acls"] != 0).then(|| ["ACLs".to_owned(), cell(&holdings["acls"]), String::new()]));
    rows
}

/// Refuses a purge while a document names one of the tenant's topics, because its sites would create that topic again.
fn check_documents(registry: &Registry, holdings: &Value) -> Result<(), Failure> {
    let Some(topics) = holdings["sites"][0]["topics"].as_array() else { return Ok(()) };
    let documents = registry.documents().unwrap_or_else(|failure| {
        output::note(&format!("The documents of the sites were not checked: {}", failure.in_one_line()));
        Default::default()
    });
    for (name, stored) in &documents {
        let in_use = stored.current.iter().chain(stored.previous.iter().filter(|_| stored.first_sites.is_some()));
        for (item, values) in in_use.flat_map(|document| &document.settings) {
            let mut named = item.strip_prefix("topics.").into_iter().chain(values.values().map(String::as_str));
            if let Some(topic) = named.find(|named| topics.iter().any(|topic| topic == named)) {
                return Err(Failure::new(format!(
                    "the document {name} names the topic {topic}, so a site could create it again"
                ))
                .next(format!(
                    "nothing was changed; first remove [{item}] from its file, and run `tidemark edge apply`"
                )));
            }
        }
    }
    Ok(())
}

fn print(rows: impl IntoIterator<Item = [String; 3]>) -> Result<(), Failure> {
    let mut out = output::stdout();
    output::table(&mut out, &Vec::from_iter(rows.into_iter().map(Vec::from)))?;
    Ok(out.flush()?)
}

pub(super) fn describe(tenant: &str, access: &Access) -> Result<(), Failure> {
    let registry = access.connect()?;
    let holdings = fetch(&registry, tenant)?;
    if registry.json {
        return Ok(output::print_line(&holdings.to_string())?);
    }
    let state = match () {
        () if holdings["deleted"] == true => "deleted",
        () if holdings["enabled"] == true => "enabled",
        () => "disabled",
    };
    let limits = holdings["limits"].as_object().into_iter().flatten().map(|(name, own)| {
        let limit = own["limit"].as_f64().map_or("no limit".to_owned(), |limit| format!("at most {limit:.0}"));
        let used = own.get("used").map(|used| format!("{used} used, ")).unwrap_or_default();
        ["limit".to_owned(), name.clone(), used + &limit]
    });
    print([["tenant", tenant, state].map(str::to_owned)].into_iter().chain(limits).chain(rows(&holdings)))
}

impl Delete {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (registry, tenant) = (self.access.connect()?, &self.tenant);
        // An older broker cannot list them, and would ignore the purge.
        let holdings =
            fetch(&registry, tenant).map(Some).or_else(|error| if self.purge { Err(error) } else { Ok(None) })?;
        let all = holdings.as_ref().map(rows).unwrap_or_default();
        holdings.iter().filter(|_| self.purge).try_for_each(|holdings| check_documents(&registry, holdings))?;
        if self.purge && !self.yes {
            if !registry.json {
                print(all)?;
            }
            let object = json!({"tenant": tenant, "deleted": false, "holdings": holdings});
            return Ok(output::result(
                registry.json,
                &object,
                "nothing was changed; add --yes to delete all this for good",
            )?);
        }
        let purge = [("purge", self.purge.then_some("true"))];
        registry.call("DELETE", ["tenants", tenant, ""], &purge, &Value::Null)?;
        for [kind, name, remark] in all.iter().filter(|[kind, ..]| kind != "ACLs") {
            let fate = match (&**kind, self.purge) {
                ("administrator", _) if all.iter().any(|[kind, user, _]| kind == "user" && user == name) => continue,
                ("administrator", _) => "loses the tenant's ACLs, and keeps its login and its quotas",
                ("site", true) => "deletes the tenant's topics and the routes on them as soon as it is connected",
                ("site", false) => "keeps the tenant's topics",
                ("user", _) | (_, true) => "is deleted",
                ("route", _) if remark.is_empty() => "is deleted",
                _ => "stays",
            };
            output::note(&format!("The {kind} {name} {fate}."));
        }
        if !self.purge {
            output::note(&format!("The tenant's topics stay. `tidemark tenant delete {tenant} --purge` removes them."));
        }
        registry.report(tenant, None, "deleted")
    }
}
