//! What an edge stores about itself and its core. Each key is stored before the core hears of it.

use serde::{Deserialize, Serialize};
use tidemark_client::wire::own_topics::{CORE_DEVICES, LINK};

use super::Edge;
use crate::{
    error::{Result, temporary},
    key::{StoredKey, digest},
    message::Past,
    rows,
    token::Token,
};

const ROW: &str = "identity";
/// The number of the last connection.
const LINKS: &str = "links";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Identity {
    pub current: Option<Membership>,
    /// From a token that no core has accepted yet. A mistaken one must not cost the edge its current membership.
    pub pending: Option<Membership>,
    /// The digests of the tokens that were accepted. They may stay in the settings of the brokers.
    pub used_tokens: Vec<String>,
}

/// The edge's place in one core.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Membership {
    pub name: String,
    /// The digest of the token's secret, and the sealed secret until the token is accepted.
    pub token: String,
    pub secret: Option<String>,
    /// The addresses from the token, and those that the core has last announced.
    pub addresses: Vec<String>,
    pub announced: Vec<String>,
    pub core_pin: String,
    pub ancestors: Vec<String>,
    pub key: StoredKey,
    /// The key that was offered to the core.
    pub next_key: Option<StoredKey>,
    /// The key that a core knows which was restored from a backup.
    pub previous_key: Option<StoredKey>,
    /// Whether the token has made this a managed site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_managed: bool,
}

impl Edge {
    pub(super) fn identity(&self) -> Identity {
        rows::get(&self.table.rows(), ROW).unwrap_or_default()
    }

    pub(super) fn past(&self) -> Past {
        let (links, host) = (rows::get(&self.table.rows(), LINKS).unwrap_or(0), &self.site.host);
        Past { links, restore: host.restore_of(LINK.name), has_registry: host.topic(CORE_DEVICES.name).is_some() }
    }

    /// Numbers a connection by the core's time, so that no image of this site has a higher number. A site whose disk is full
    /// needs its link all the more, so a failure changes nothing.
    pub(super) async fn count_link(&self, core_ms: i64) {
        let links = self.past().links.saturating_add(1).max(core_ms.unsigned_abs());
        if let Err(error) = self.table.update(&mut |_| vec![rows::put(LINKS, &links)]).await {
            tracing::debug!(%error, "the connection cannot be counted");
        }
    }

    async fn edit(&self, edit: &(dyn Fn(&mut Identity) + Sync)) -> Result<()> {
        let mut decide = |rows: &_| {
            let mut identity = rows::get(rows, ROW).unwrap_or_default();
            edit(&mut identity);
            vec![rows::put(ROW, &identity)]
        };
        Ok(self.table.update(&mut decide).await?)
    }

    /// Stores a token with a new key, unless this or another broker has done that.
    pub(super) async fn store_token(&self, token: &Token) -> Result<()> {
        let (sealer, secret) = (self.site.sealer()?, token.secret.expose().as_bytes());
        let new = Membership {
            name: token.name.clone(),
            token: digest(secret),
            secret: Some(sealer.seal(secret)?),
            addresses: token.addresses.clone(),
            announced: Vec::new(),
            core_pin: token.core_pin.clone(),
            ancestors: Vec::new(),
            key: StoredKey::generate(&sealer)?,
            next_key: None,
            previous_key: None,
            is_managed: token.is_managed,
        };
        if self.applier_as(Some(&new)).is_some() {
            self.store_settings_of_token(token).await?;
        }
        self.edit(&|identity| {
            if !identity.used_tokens.contains(&new.token)
                && identity.pending.as_ref().is_none_or(|known| known.token != new.token)
            {
                identity.pending = Some(new.clone());
            }
        })
        .await
    }

    /// Resolves when the pending token is no longer this one.
    pub(super) async fn await_other_token(&self, known: Option<Membership>) {
        let mut changes = self.table.subscribe();
        while self.identity().pending == known && changes.changed().await.is_ok() {}
    }

    /// Forgets a token that the core has refused, if the edge is a member without it.
    pub(super) async fn drop_token(&self, refused: &Membership) -> Result<()> {
        self.edit(&|identity| {
            drop(identity.pending.take_if(|pending| pending == refused && identity.current.is_some()))
        })
        .await
    }

    /// Makes `new` the current membership in place of `old`, which may be the pending one.
    pub(super) async fn replace(&self, old: &Membership, new: &Membership) -> Result<()> {
        if old == new {
            return Ok(());
        }
        self.edit(&|identity| {
            let accepted = identity.pending.take_if(|pending| pending == old);
            if accepted.is_some() || identity.current.as_ref() == Some(old) {
                identity.used_tokens.extend(accepted.map(|accepted| accepted.token));
                identity.current = Some(new.clone());
            }
        })
        .await?;
        let is_stored = self.identity().current.as_ref() == Some(new);
        is_stored.then_some(()).ok_or_else(|| temporary("another broker of this site has changed its key"))
    }
}
