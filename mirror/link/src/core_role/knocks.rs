//! Remembers the keys that were refused, so that an operator can admit one without a visit. Anybody can knock, so they
//! stay in memory, and their number is limited.

use futures_util::future::join_all;

use super::{
    Core,
    registry::{Applicant, EdgeRow},
};
use crate::{
    error::{LinkError, Result, printable, refused, within},
    host::Caller,
    message::{Invitation, Request, receive},
    overview::{Knock, Overview},
    rows,
};

const KNOCKS_MAX: usize = 2048;
const KNOCK_BYTES_MAX: usize = 1024;
/// A refused edge asks again within 10 minutes.
const AGE_MS_MAX: u64 = 25 * 60_000;
/// A broker that hangs must not hold up the list of edges.
const ANSWER_MAX: std::time::Duration = std::time::Duration::from_secs(1);

impl Core {
    pub(super) fn note_knock(&self, Applicant { hello, pin, .. }: &Applicant<'_>, caller: &Caller, error: &LinkError) {
        let mut knocks = self.knocks.lock();
        knocks.retain(|known| known.fingerprint != *pin);
        if knocks.len() >= KNOCKS_MAX {
            knocks.remove(0);
        }
        knocks.push(Knock {
            name: hello.name.clone(),
            fingerprint: (*pin).to_owned(),
            address: caller.address.to_string(),
            at_ms: self.site.now_ms(),
            // The rest is advice for the edge's operator.
            reason: error.message.split(';').next().unwrap_or_default().to_owned(),
        });
    }

    /// Returns the keys that this broker has refused lately, unless their edge has got a key since.
    pub fn knocks_here(&self) -> Vec<Knock> {
        let (now_ms, rows, mut knocks) = (self.site.now_ms(), self.registry.rows(), self.knocks.lock());
        knocks.retain(|knock| {
            let has_joined =
                |row: EdgeRow| row.is_member() && (row.knows(&knock.fingerprint) || row.pin_since_ms > knock.at_ms);
            knock.at_ms.abs_diff(now_ms) < AGE_MS_MAX && !EdgeRow::of(&rows, &knock.name).is_ok_and(has_joined)
        });
        sorted(knocks.clone())
    }

    /// Returns those of all running brokers.
    pub(super) async fn all_knocks(&self) -> Vec<Knock> {
        let others = self.brokers().into_iter().filter(|(id, _, is_up)| *is_up && *id != self.site.config.broker_id);
        let asked = others.map(|(id, ..)| {
            within::<Vec<Knock>>(
                ANSWER_MAX,
                "the broker",
                Box::pin(async move {
                    receive(&mut self.site.ask_peer(id, &Request::Knocks).await?.wire, KNOCKS_MAX * KNOCK_BYTES_MAX)
                        .await
                }),
            )
        });
        sorted(join_all(asked).await.into_iter().flatten().flatten().chain(self.knocks_here()).collect())
    }

    /// Binds a key that has knocked to its name.
    pub async fn admit_knock(&self, invitation: &Invitation, pin: &str, caller: &Caller) -> Result<Overview> {
        self.catch_up().await?;
        let name = &invitation.name;
        if !self.all_knocks().await.iter().any(|knock| knock.name == *name && knock.fingerprint == pin) {
            return Err(refused(format!(
                "no key with this fingerprint was refused as {} lately; `tidemark edge list` shows those that were",
                printable(name)
            )));
        }
        self.claim_name(invitation).await?;
        let mut decide = |rows: &_| {
            let core_pin = EdgeRow::open_for(rows, invitation)?.core_pin;
            let row =
                EdgeRow { pin: Some(pin.to_owned()), pin_since_ms: self.site.now_ms(), core_pin, ..EdgeRow::default() };
            Ok(self
                .relabelled(rows, name, &invitation.labels)?
                .into_iter()
                .chain([rows::put(EdgeRow::key(name), &row)])
                .collect())
        };
        rows::update(&self.registry, &mut decide).await?;
        self.site.host.audit(caller, "edge admitted by its key", &format!("{name} {pin}"));
        Ok(Overview { unconfirmed: self.refresh_all().await, ..self.overview(Some(name)) })
    }
}

/// Keeps the latest knock of each key.
fn sorted(mut knocks: Vec<Knock>) -> Vec<Knock> {
    knocks.sort_by(|one, other| {
        (&one.name, &one.fingerprint, other.at_ms).cmp(&(&other.name, &other.fingerprint, one.at_ms))
    });
    knocks.dedup_by(|one, other| one.fingerprint == other.fingerprint);
    knocks
}
