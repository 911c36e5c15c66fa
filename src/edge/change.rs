//! `tidemark edge invite`, `admit`, `set`, `rotate`, `revoke` and `remove`.

use std::{
    fs::File,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgGroup, Args};
use indicatif::DecimalBytes;
use serde_json::json;
use tidemark_link::{Change, ErrorKind, Invitation, Limits, Overview, Token, settings::Labels};

use super::{
    apply::{REVERTED, named},
    command::{AnyEdge, OneEdge, Shared},
    deletions,
};
use crate::{failure::Failure, key_value::key_value, output, quota, time};

const INVITE_EXAMPLES: &str = "\
Examples:
  tidemark edge invite plant-7                       then, at the edge: tidemark server --join TOKEN
  tidemark edge invite plant-8 --valid 7d --disk 1TB --label kind=bakery
  tidemark edge invite plant-7 --replace             for new hardware
  tidemark edge invite plant-9 --adopt               for a site that has used --mirror-to with --mirror-prefix plant-9.

The token is the only text on stdout. It works once, and a newer invitation ends it. With --json:
  {\"edge\":\"plant-7\",\"token\":\"tmk1_…\",\"expires_ms\":1790000000000}";

const SET_EXAMPLES: &str = "\
Examples:
  tidemark edge set plant-7 --disk 500GB --partitions 200
  tidemark edge set plant-7 --label kind=bakery --label trial=    sets one label, and removes another
  tidemark edge set plant-7 --host mqtt.plant-7.example,10.7.0.2  for a site with --join-certificate

A lower limit deletes nothing. With --json:
  {\"edge\":\"plant-7\",\"limits\":{\"partitions\":200,\"disk_bytes\":500000000000},\"labels\":{}}";

pub(super) const CA_EXAMPLES: &str = "\
Examples:
  tidemark edge ca > sites-ca.pem

The first `tidemark edge set NAME --host HOST` creates the CA. With --json:
  {\"certificate\":\"-----BEGIN CERTIFICATE-----…\"}";

pub(super) const ROTATE_EXAMPLES: &str = "\
Examples:
  tidemark edge rotate plant-7
  tidemark edge rotate

Keys renew themselves, so this is rarely needed. An edge that is offline follows when it connects. With --json:
  {\"edge\":\"plant-7\",\"pending\":1}";

pub(super) const REVOKE_EXAMPLES: &str = "\
Examples:
  tidemark edge revoke plant-7

The link is closed when the command returns, and an unused token is withdrawn. With --json:
  {\"edge\":\"plant-7\",\"revoked\":true}";

pub(super) const DELETE_EXAMPLES: &str = "\
Examples:
  tidemark edge delete plant-7

With --json:
  {\"edge\":\"plant-7\",\"removed\":true}";

#[derive(Debug, Args)]
struct SiteOptions {
    /// The most partitions that the edge may have in the core; a new edge gets 100
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The most that its topics may take on one broker of the core; a new edge gets 100GB
    #[arg(long, value_name = "SIZE", value_parser = quota::parse_size)]
    disk: Option<i64>,
    /// A label by which `edge apply` selects the edge; may be repeated, and an empty value removes it
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = key_value)]
    label: Vec<(String, String)>,
    /// The host names and IP addresses for which the core issues the edge's certificate; `none` removes them
    #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
    host: Vec<String>,
    /// Change the labels even if the edge thereby loses settings
    #[arg(long, alias = "yes", short_alias = 'y', requires = "label")]
    force: bool,
}

pub(super) fn shown_labels(labels: &Labels) -> Option<String> {
    labels.iter().map(|(name, value)| format!("{name}={value}")).reduce(|all, next| format!("{all},{next}"))
}

impl SiteOptions {
    fn labels(&self) -> Labels {
        self.label.iter().cloned().collect()
    }

    /// A mistyped label must not take a long retention away from a site.
    async fn check_documents(&self, OneEdge { name, shared }: &OneEdge) -> Result<(), Failure> {
        if self.label.is_empty() {
            return Ok(());
        }
        let operator = shared.operator().await?;
        let site = match operator.describe(Some(name.clone())).await {
            Err(error) if error.kind == ErrorKind::Temporary => return Err(error.into()),
            described => described.ok().and_then(|mut overview| overview.sites.remove(name)),
        };
        let Some(mut site) = site.filter(|site| site.is_managed) else { return Ok(()) };
        let former_labels = site.labels.clone();
        site.labels.extend(self.labels());
        let documents = operator.documents().await?;
        site.documents
            .retain(|own| documents.get(own).and_then(|stored| stored.for_site(name, &site.labels)).is_none());
        let left =
            Vec::from_iter(site.documents.iter().filter_map(|own| documents.get(own)?.for_site(name, &former_labels)));
        deletions::of_leaving(&operator, name, &left).await.iter().for_each(|line| output::note(line));
        if site.documents.is_empty() || self.force {
            return Ok(());
        }
        Err(Failure::new(format!(
            "with these labels, {name} would lose the settings of {}; {REVERTED}",
            named(&site.documents)
        ))
        .next("nothing was changed; add --force to do this"))
    }

    async fn grant_hosts(&self, name: &str, shared: &Shared) -> Result<(), Failure> {
        if !self.host.is_empty() {
            let hosts = self
                .host
                .iter()
                .map(|host| host.trim().trim_end_matches('.').to_ascii_lowercase())
                .filter(|host| host != "none");
            output::note(&match shared.operator().await?.hosts(name, Some(hosts.collect())).await?.join(", ") {
                none if none.is_empty() => {
                    format!("{name} gets no further certificate; its last one stays valid until it expires")
                }
                all => format!("{name} gets a certificate for {all}; `tidemark edge ca` prints its CA"),
            });
        }
        Ok(())
    }

    /// A core of release 0.1.1 ignores labels.
    fn check_labels(&self, overview: &Overview) -> Result<(), Failure> {
        let too_old =
            Failure::new("the core is too old for labels").next("upgrade it, or repeat the command without --label");
        if overview.sites.is_empty() && !self.label.is_empty() { Err(too_old) } else { Ok(()) }
    }

    fn limits(&self) -> Limits {
        Limits { partitions: self.partitions.unwrap_or(0), disk_bytes: self.disk.unwrap_or(0) }
    }
}

pub(super) fn shown_limits(limits: Limits) -> String {
    format!("{} partitions, and {} on each broker", limits.partitions, DecimalBytes(limits.disk_bytes as u64))
}

const ADMIT_EXAMPLES: &str = "\
Examples:
  tidemark edge list --refused
  tidemark edge admit plant-8 FINGERPRINT

Anybody can knock under any name. Compare the fingerprint with the one that `tidemark edge status` shows at the site, or with one that the \
core showed or logged while that edge was connected. With --json:
  {\"edge\":\"plant-8\",\"admitted\":true}";

/// Admits an edge that the core refuses, by the fingerprint of its key
#[derive(Debug, Args)]
#[command(after_help = ADMIT_EXAMPLES)]
pub(crate) struct Admit {
    #[command(flatten)]
    edge: OneEdge,
    /// The fingerprint, as `tidemark edge list --refused` shows it
    #[arg(allow_hyphen_values = true)]
    fingerprint: String,
    #[command(flatten)]
    site: SiteOptions,
    /// Let the key replace the one that the core knows for this edge
    #[arg(long)]
    replace: bool,
    /// Give the edge the topics that already have its prefix
    #[arg(long)]
    adopt: bool,
}

impl Admit {
    pub(super) async fn run(self) -> Result<(), Failure> {
        self.site.check_documents(&self.edge).await?;
        let OneEdge { name, shared } = self.edge;
        let invitation = Invitation {
            name: name.clone(),
            valid_ms: 0,
            limits: self.site.limits(),
            replaces: self.replace,
            adopts: self.adopt,
            labels: self.site.labels(),
        };
        self.site.check_labels(&shared.operator().await?.admit(invitation, self.fingerprint).await?)?;
        self.site.grant_hosts(&name, &shared).await?;
        let text = format!("the edge {name} is admitted, and connects with its next attempt, within 10 minutes");
        Ok(output::result(shared.json, &json!({ "edge": name, "admitted": true }), &text)?)
    }
}

/// Prints a token with which one edge joins this core
#[derive(Debug, Args)]
#[command(after_help = INVITE_EXAMPLES)]
pub(crate) struct Invite {
    /// How long the token can be used
    #[arg(long, value_name = "SPAN", default_value = "24h", value_parser = time::span)]
    valid: Duration,
    #[command(flatten)]
    site: SiteOptions,
    /// Let the token replace an edge that has joined; its key works until the token is used
    #[arg(long)]
    replace: bool,
    /// Give the edge the topics that already have its prefix
    #[arg(long)]
    adopt: bool,
    /// Write the token to a file for `server --join-file`; if the file has a token, nothing is done
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    edge: OneEdge,
}

impl Invite {
    pub(super) async fn run(self) -> Result<(), Failure> {
        self.site.check_documents(&self.edge).await?;
        let (OneEdge { name, shared }, valid_ms) = (self.edge, self.valid.as_millis() as i64);
        let mut file = self.token_file.as_deref().map(open_token_file).transpose()?;
        if file.as_ref().map(File::metadata).transpose()?.is_some_and(|known| known.len() > 0) {
            return Ok(output::print_line(&format!("the file has a token, so {name} is not invited again"))?);
        }
        let invitation = Invitation {
            name: name.clone(),
            valid_ms,
            limits: self.site.limits(),
            replaces: self.replace,
            adopts: self.adopt,
            labels: self.site.labels(),
        };
        let overview = shared.change(Change::Invite(invitation)).await?;
        let Overview { token, mut edges, .. } = self.site.check_labels(&overview).map(|()| overview)?;
        let (token, edge) = token.zip(edges.pop()).ok_or_else(|| Failure::new("the edge was removed meanwhile"))?;
        self.site.grant_hosts(&name, &shared).await?;
        if let Some(file) = &mut file {
            writeln!(file, "{token}")?;
            return Ok(output::print_line(&format!("the file now has the token of {name}"))?);
        }
        output::result(
            shared.json,
            &json!({ "edge": name, "token": token, "expires_ms": edge.token_expires_ms }),
            &token,
        )?;
        if !shared.json {
            let until = edge.token_expires_ms.map(time::format).unwrap_or_default();
            let managed = if Token::parse(&token)?.expects_managed_site() { " --managed" } else { "" };
            let has_hosts = shared.operator().await?.hosts(&name, None).await.is_ok_and(|hosts| !hosts.is_empty());
            let certificate = if has_hosts { " --join-certificate FILE" } else { "" };
            output::note(&format!(
                "the token works once, until {until}; at the edge, run `tidemark server --join TOKEN{managed}{certificate}`"
            ));
            output::note(&format!("{name} may have {}", shown_limits(edge.limits)));
            if self.replace {
                output::note(
                    "retained MQTT messages return to the new machine only if the core runs with --mqtt-sites",
                );
            }
        }
        Ok(())
    }
}

#[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
fn open_token_file(path: &Path) -> Result<File, Failure> {
    File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
        .map_err(|cause| Failure::new(format!("{}: {cause}", path.display())))
}

/// Changes the labels and the host names of an edge, and what it may store in the core
#[derive(Debug, Args)]
#[command(after_help = SET_EXAMPLES, group = ArgGroup::new("limit").args(["partitions", "disk", "label", "host"]).required(true).multiple(true))]
pub(crate) struct Set {
    #[command(flatten)]
    site: SiteOptions,
    #[command(flatten)]
    edge: OneEdge,
}

impl Set {
    pub(super) async fn run(self) -> Result<(), Failure> {
        self.site.check_documents(&self.edge).await?;
        let OneEdge { name, shared } = self.edge;
        self.site.grant_hosts(&name, &shared).await?;
        if !self.site.label.is_empty() {
            shared.operator().await?.label(name.clone(), self.site.labels()).await?;
        }
        let Overview { edges, mut sites, .. } = match self.site.limits() {
            limits if limits == Limits::default() => shared.operator().await?.describe(Some(name.clone())).await?,
            limits => shared.change(Change::Limit(name.clone(), limits)).await?,
        };
        let labels = sites.remove(&name).unwrap_or_default().labels;
        let labelled = shown_labels(&labels).map(|all| format!("; its labels are {all}")).unwrap_or_default();
        let limits = edges.first().map(|edge| edge.limits).unwrap_or_default();
        Ok(output::result(
            shared.json,
            &json!({ "edge": name, "limits": limits, "labels": labels }),
            &format!("{name} may have {}{labelled}", shown_limits(limits)),
        )?)
    }
}

pub(super) async fn print_authority(shared: Shared) -> Result<(), Failure> {
    let certificate = shared.operator().await?.authority().await?;
    Ok(output::result(shared.json, &json!({ "certificate": certificate }), certificate.trim_end())?)
}

pub(super) async fn rotate(AnyEdge { name, shared }: AnyEdge) -> Result<(), Failure> {
    let pending =
        shared.change(Change::Rotate(name.clone())).await?.edges.iter().filter(|edge| edge.renewal_pending).count();
    let text = match &name {
        Some(name) => format!("{name} is asked for a new key; `tidemark edge status {name}` shows when it has one"),
        None => format!("the core has a new key; the number of edges that have yet to learn it is {pending}"),
    };
    Ok(output::result(shared.json, &json!({ "edge": name, "pending": pending }), &text)?)
}

pub(super) async fn revoke(OneEdge { name, shared }: OneEdge) -> Result<(), Failure> {
    shared.change(Change::Revoke(name.clone())).await?;
    Ok(output::result(
        shared.json,
        &json!({ "edge": name, "revoked": true }),
        &format!("{name} is revoked, and its topics stay"),
    )?)
}

pub(super) async fn remove(OneEdge { name, shared }: OneEdge) -> Result<(), Failure> {
    shared.change(Change::Remove(name.clone())).await?;
    Ok(output::result(
        shared.json,
        &json!({ "edge": name, "removed": true }),
        &format!("{name} is removed, and its topics stay"),
    )?)
}
