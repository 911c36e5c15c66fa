//! The rows in partition 0 of `__tidemark_edges`, and the decision whether a key may connect. This module does no I/O.
//!
//! ```text
//! keys        the keys of the core, the newest last     edge/NAME  the keys and the invitation of an edge
//! broker/ID   the addresses and services of a broker    rule/NAME  who provides and who uses a service
//! labels/NAME the labels of an edge                     document/NAME  settings for the edges that it selects
//! hosts/NAME  the names in an edge's certificate        rollout/NAME   a change that waits for its first sites
//! authority   the CA for sites                          version/NAME/N an earlier content of a document
//! secret/REF  a sealed secret to which documents refer
//! ```

use serde::{Deserialize, Serialize};
use tidemark_client::Rows;

use crate::{
    error::{ErrorKind, LinkError, Result, printable, refused, temporary},
    key::{StoredKey, digest},
    message::{Hello, Invitation},
    rows,
};

pub(super) const KEYS: &str = "keys";
pub(super) const EDGE: &str = "edge/";
pub(super) const BROKER: &str = "broker/";
pub(super) const RULE: &str = "rule/";
pub(super) const LABELS: &str = "labels/";
pub(super) const DOCUMENT: &str = "document/";
pub(super) const ROLLOUT: &str = "rollout/";
pub(super) const VERSION: &str = "version/";
pub(super) const SECRET: &str = "secret/";
pub(super) const HOSTS: &str = "hosts/";
pub(super) const AUTHORITY: &str = "authority";
/// The rows that go with an edge, besides its own.
pub(super) const OF_EDGE: [&str; 2] = [LABELS, HOSTS];

const DAY_MS: u64 = 86_400_000;
const EDGE_KEY_AGE_MS_MAX: u64 = 30 * DAY_MS;
const CORE_KEY_AGE_MS_MAX: u64 = 365 * DAY_MS;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct CoreKeys {
    pub keys: Vec<StoredKey>,
    pub renewed_ms: i64,
    /// The key of the next yearly renewal. It is made a year ahead, so that the backups from before the renewal have it.
    #[serde(default)]
    pub next: Option<StoredKey>,
}

impl CoreKeys {
    pub fn of(rows: &Rows) -> Self {
        rows::get(rows, KEYS).unwrap_or_default()
    }

    pub fn newest(&self) -> Result<&StoredKey> {
        self.keys.last().ok_or_else(|| temporary("the core has no key; restart one of its brokers"))
    }

    /// The age counts in both directions, so a key from a time when the clock was ahead is renewed, too.
    pub fn is_due(&self, now_ms: i64) -> bool {
        self.keys.is_empty() || now_ms.abs_diff(self.renewed_ms) > CORE_KEY_AGE_MS_MAX
    }

    /// Removes the keys before the oldest one in use. An edge may have stored any later one without using it yet.
    pub fn prune(&mut self, rows: &Rows) {
        let edges = rows::under::<EdgeRow>(rows, EDGE);
        let is_used = |key: &StoredKey| {
            edges.iter().any(|(_, edge)| {
                edge.core_pin == key.pin || edge.token.as_ref().is_some_and(|token| token.core_pin == key.pin)
            })
        };
        let oldest = self.keys.iter().position(is_used).unwrap_or(self.keys.len().saturating_sub(1));
        self.keys.drain(..oldest);
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct BrokerRow {
    /// The number of the broker's latest start. The links of an earlier one have ended.
    pub process: u64,
    pub addresses: Vec<String>,
    pub services: Vec<String>,
}

/// A token that has not been used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenToken {
    /// The digest of its secret.
    pub digest: String,
    pub expires_ms: i64,
    pub core_pin: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct EdgeRow {
    pub pin: Option<String>,
    pub pin_since_ms: i64,
    /// The key that replaces `pin` at its first use.
    pub next_pin: Option<String>,
    /// An operator has asked for a new key.
    pub must_renew: bool,
    /// The key of the core that the edge has last used.
    pub core_pin: String,
    pub token: Option<OpenToken>,
    /// The digest of the secret with which the edge has joined.
    pub used_token: Option<String>,
    pub is_revoked: bool,
}

/// A connection after its hello.
pub(super) struct Applicant<'a> {
    pub hello: &'a Hello,
    pub pin: &'a str,
    pub core_pin: &'a str,
}

impl EdgeRow {
    pub fn key(name: &str) -> String {
        format!("{EDGE}{name}")
    }

    pub fn of(rows: &Rows, name: &str) -> Result<Self> {
        let name = printable(name);
        if let Some((region, own)) = name.split_once('/') {
            return Err(refused(format!(
                "{own} is not an edge of this core; run the command at the regional site {region}"
            )));
        }
        rows::get(rows, &Self::key(&name))
            .ok_or_else(|| refused(format!("the core has no edge named {name}; `tidemark edge invite {name}` adds it, and `tidemark edge admit` lets in one that was refused")))
    }

    /// Returns the row that an invitation may change.
    pub fn open_for(rows: &Rows, Invitation { name, replaces, .. }: &Invitation) -> Result<Self> {
        match Self::of(rows, name).unwrap_or_default() {
            row if row.is_member() && !replaces => Err(refused(format!(
                "the edge {name} has already joined; add --replace to let new hardware take its place"
            ))),
            row => Ok(row),
        }
    }

    pub fn is_member(&self) -> bool {
        self.pin.is_some() && !self.is_revoked
    }

    pub fn knows(&self, pin: &str) -> bool {
        [&self.pin, &self.next_pin].into_iter().flatten().any(|known| known == pin)
    }

    pub fn is_renewal_due(&self, now_ms: i64) -> bool {
        self.must_renew || now_ms.abs_diff(self.pin_since_ms) > EDGE_KEY_AGE_MS_MAX
    }

    /// Returns the row as it must be stored before the applicant is let in. Repeating that changes nothing.
    pub fn admit(&self, Applicant { hello, pin, core_pin }: &Applicant<'_>, now_ms: i64) -> Result<Self> {
        let (name, presented) = (&hello.name, hello.secret.as_ref().map(|secret| digest(secret.as_bytes())));
        let replace = if self.is_member() { " --replace" } else { "" };
        let refusal = |what: &str| {
            refused(format!("{what}; `tidemark edge invite {name}{replace}` in the core makes a new token"))
        };
        let same_key = Self { core_pin: (*core_pin).to_owned(), ..self.clone() };
        let new_key = Self {
            pin: Some((*pin).to_owned()),
            pin_since_ms: now_ms,
            next_pin: None,
            must_renew: false,
            ..same_key.clone()
        };
        match self.token.as_ref().filter(|token| presented.as_ref() == Some(&token.digest)) {
            Some(token) if now_ms > token.expires_ms => Err(refusal("the token has expired")),
            Some(_) => Ok(Self { token: None, used_token: presented, is_revoked: false, ..new_key }),
            None if self.is_revoked => Err(refusal(&format!("the edge {name} was revoked"))),
            None if self.pin.as_deref() == Some(pin) => Ok(same_key),
            None if self.knows(pin) => Ok(new_key),
            None if presented.is_none() => Err(LinkError {
                kind: ErrorKind::UnknownKey,
                ..refusal(
                    "the core no longer accepts the key of this edge, so the edge was replaced, or its data directory is a clone or an old copy; `tidemark edge admit` in the core lets this key in without a restart",
                )
            }),
            None if presented == self.used_token => Err(refused(
                "the token was already used, and it works only once; `tidemark edge invite NAME` in the core makes one for a further site, or with --replace for new hardware",
            )),
            None => Err(refusal("the token was replaced by a newer one")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(row: &EdgeRow, pin: &str, secret: Option<&str>, now_ms: i64) -> Result<EdgeRow, String> {
        let hello = Hello { name: "a".into(), secret: secret.map(str::to_owned), ..Hello::default() };
        row.admit(&Applicant { hello: &hello, pin, core_pin: "core" }, now_ms).map_err(|error| error.message)
    }

    #[test]
    fn a_token_binds_one_key_and_each_later_key_ends_the_one_before() {
        let token = |secret: &str| {
            Some(OpenToken { digest: digest(secret.as_bytes()), expires_ms: 10, core_pin: "core".into() })
        };
        let invited = EdgeRow { token: token("s"), ..EdgeRow::default() };
        assert!(admit(&invited, "k1", Some("s"), 11).unwrap_err().contains("expired"));
        assert!(admit(&invited, "k1", Some("t"), 0).is_err() && admit(&invited, "k1", None, 0).is_err());
        let joined = admit(&invited, "k1", Some("s"), 10).unwrap();
        assert_eq!(admit(&joined, "k1", Some("s"), 99), Ok(joined.clone()), "the response may have been lost");
        assert!(admit(&joined, "k2", Some("s"), 10).unwrap_err().contains("already used"));

        let renewing = EdgeRow { next_pin: Some("k2".into()), ..joined };
        assert_eq!(admit(&renewing, "k1", None, 20), Ok(renewing.clone()));
        let renewed = admit(&renewing, "k2", None, 20).unwrap();
        assert!(admit(&renewed, "k1", None, 20).is_err() && admit(&renewed, "k1", Some("s"), 5).is_err());

        let invited_again = EdgeRow { is_revoked: true, token: token("t"), ..renewing };
        assert!(["k1", "k2"].iter().all(|pin| admit(&invited_again, pin, None, 0).unwrap_err().contains("revoked")));
        let replaced = admit(&invited_again, "k3", Some("t"), 0).unwrap();
        assert!(replaced.is_member() && !replaced.knows("k1") && !replaced.knows("k2"));
    }
}
