//! Carries out what an operator changes.

use futures_util::future::join_all;
use tidemark_client::wire::edge::{ADOPT, AlterNamespaceRequest, CLAIM, RELEASE, is_label};

use super::{
    Core,
    registry::{CoreKeys, EdgeRow, OF_EDGE, OpenToken, RULE},
};
use crate::{
    config::KAFKA,
    error::{Result, printable, refused},
    host::{Caller, Limits},
    key::{digest, random_bytes, to_text},
    message::{Change, Invitation, Request, Rule},
    overview::Overview,
    rows,
    token::{SECRET_BYTES, Token},
};

impl Core {
    /// Commits a change, and returns once the running brokers have applied it or have failed to confirm that.
    pub async fn change(&self, change: Change, caller: &Caller) -> Result<Overview> {
        self.catch_up().await?;
        let mut token = None;
        let (event, subject, edge) = match &change {
            Change::Invite(invitation) => {
                token = Some(self.invite(invitation).await?.encode());
                ("edge invited", invitation.name.as_str(), Some(&invitation.name))
            }
            Change::Limit(name, limits) => {
                EdgeRow::of(&self.registry.rows(), name)?;
                self.alter_namespace(ADOPT, name, *limits).await?;
                ("limits of edge changed", name.as_str(), Some(name))
            }
            Change::Revoke(name) => {
                if self.all_knocks().await.iter().any(|knock| knock.name == *name) {
                    let mut add =
                        |rows: &_| vec![rows::put(EdgeRow::key(name), &EdgeRow::of(rows, name).unwrap_or_default())];
                    self.registry.update(&mut add).await?;
                }
                self.edit(name, &|row| Ok(Some(EdgeRow { is_revoked: true, token: None, ..row }))).await?;
                ("edge revoked", name.as_str(), Some(name))
            }
            Change::Remove(name) => self.remove(name).await.map(|()| ("edge removed", name.as_str(), Some(name)))?,
            Change::Rotate(Some(name)) => {
                let stranger =
                    || refused(format!("the edge {name} has no key to renew, because it is revoked or has not joined"));
                self.edit(name, &|row| {
                    row.is_member().then_some(Some(EdgeRow { must_renew: true, ..row })).ok_or_else(stranger)
                })
                .await?;
                ("new key demanded of edge", name.as_str(), Some(name))
            }
            Change::Rotate(None) => self.renew_key(true).await.map(|()| ("key renewed", "core", None))?,
            Change::Rule(name, rule) => {
                self.set_rule(name, rule.as_ref()).await.map(|()| ("service rule changed", name.as_str(), None))?
            }
        };
        self.site.host.audit(caller, event, subject);
        // An invitation needs no confirmation, because each handshake reads the latest rows.
        let unconfirmed = if token.is_some() { Vec::new() } else { self.refresh_all().await };
        Ok(Overview { token, unconfirmed, ..self.overview(edge.map(String::as_str)) })
    }

    /// Returns the brokers that have not confirmed.
    pub(super) async fn refresh_all(&self) -> Vec<i32> {
        let running = self.brokers().into_iter().filter(|(.., is_up)| *is_up);
        let failures =
            running.map(|(id, ..)| async move { self.site.ask_peer(id, &Request::Refresh).await.err().map(|_| id) });
        join_all(failures).await.into_iter().flatten().collect()
    }

    async fn alter_namespace(&self, action: i8, name: &str, limits: Limits) -> Result<()> {
        let request = AlterNamespaceRequest {
            action,
            name: name.to_owned(),
            partitions_max: limits.partitions,
            bytes_max: limits.disk_bytes,
        };
        Ok(self.site.client.admin().alter_namespace(&request).await?)
    }

    /// Changes or removes the row of an edge that exists.
    async fn edit(&self, name: &str, edit: &(dyn Fn(EdgeRow) -> Result<Option<EdgeRow>> + Sync)) -> Result<()> {
        let key = EdgeRow::key(name);
        let mut decide = |rows: &_| {
            Ok(vec![edit(EdgeRow::of(rows, name)?)?.map_or((key.clone(), None), |row| rows::put(&key, &row))])
        };
        rows::update(&self.registry, &mut decide).await
    }

    /// Gives an edge its prefix and its limits.
    pub(super) async fn claim_name(&self, invitation: &Invitation) -> Result<()> {
        EdgeRow::open_for(&self.registry.rows(), invitation)?;
        self.relabelled(&self.registry.rows(), &invitation.name, &invitation.labels)?;
        self.alter_namespace(if invitation.adopts { ADOPT } else { CLAIM }, &invitation.name, invitation.limits).await
    }

    async fn invite(&self, invitation @ Invitation { name, valid_ms, .. }: &Invitation) -> Result<Token> {
        self.claim_name(invitation).await?;
        let (secret, mut core_pin) = (to_text(&random_bytes::<SECRET_BYTES>()?), String::new());
        let expires_ms = self.site.now_ms().saturating_add(*valid_ms);
        let has_level = self.site.host.has_ownership();
        let is_managed = has_level && self.presence(name).is_some_and(|last| last.hello.is_managed);
        let mut decide = |rows: &_| {
            core_pin.clone_from(&CoreKeys::of(rows).newest()?.pin);
            let token = Some(OpenToken { digest: digest(secret.as_bytes()), expires_ms, core_pin: core_pin.clone() });
            let row = rows::put(EdgeRow::key(name), &EdgeRow { token, ..EdgeRow::open_for(rows, invitation)? });
            Ok(self.relabelled(rows, name, &invitation.labels)?.into_iter().chain([row]).collect())
        };
        rows::update(&self.registry, &mut decide).await?;
        let settings = self.settings_of(&self.registry.rows(), name).ok().filter(|_| has_level).unwrap_or_default();
        let (name, addresses, settings) = (name.clone(), self.addresses(), Token::fitting(settings));
        Ok(Token { name, addresses, core_pin, secret: secret.into(), is_managed, settings })
    }

    /// The row goes last, so that an interrupted removal can be repeated.
    async fn remove(&self, name: &str) -> Result<()> {
        let lock_out = |row: EdgeRow| match row.is_member() {
            true => Err(refused(format!("the edge {name} can still connect; run `tidemark edge revoke {name}` first"))),
            false => Ok(Some(EdgeRow { is_revoked: true, token: None, ..row })),
        };
        self.edit(name, &lock_out).await?;
        self.alter_namespace(RELEASE, name, Limits::default()).await?;
        self.presences.update(&mut |_| vec![(name.to_owned(), None)]).await?;
        self.take_sites(name, Default::default()).await?;
        self.registry.update(&mut |_| OF_EDGE.map(|prefix| (format!("{prefix}{name}"), None)).into()).await?;
        self.edit(name, &|_| Ok(None)).await
    }

    async fn set_rule(&self, name: &str, rule: Option<&Rule>) -> Result<()> {
        let key = format!("{RULE}{name}");
        let is_pattern = |text: &&String| *text == "*" || is_label(text.strip_suffix('*').unwrap_or(text));
        if !is_label(name) || name == KAFKA {
            return Err(refused(
                "the name of a rule has small letters, digits and hyphens, and is not kafka, which only the core may use",
            ));
        } else if let Some(wrong) =
            rule.iter().flat_map(|rule| rule.providers.iter().chain(&rule.consumers)).find(|text| !is_pattern(text))
        {
            return Err(refused(format!(
                "`{}` is neither the name of a site nor a beginning with *, such as plant-*",
                printable(wrong)
            )));
        } else if rule.is_none() && !self.registry.rows().contains_key(&key) {
            return Err(refused(format!("there is no rule for {name}; `tidemark edge service list` shows the rules")));
        }
        Ok(self.registry.update(&mut |_| vec![rule.map_or((key.clone(), None), |rule| rows::put(&key, rule))]).await?)
    }
}
