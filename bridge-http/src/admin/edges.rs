//! Lists, invites and revokes edges.

use serde_json::{Value, json};
use tidemark_link::{Change, ErrorKind, Invitation, LinkError, Operator, Overview};

use super::call::Call;
use crate::http::error::{Kind, Problem};

const VALID_HOURS: i16 = 24;

impl From<LinkError> for Problem {
    fn from(error: LinkError) -> Self {
        let kind = match error.kind {
            ErrorKind::Denied => Kind::Forbidden,
            ErrorKind::NoLink => Kind::NotFound,
            ErrorKind::Temporary => Kind::BrokerUnavailable,
            _ => Kind::Refused,
        };
        Self::new(kind, error.to_string())
    }
}

fn operator(call: &Call) -> Operator {
    Operator(call.bridge.session.client.clone())
}

pub(super) async fn list(call: &Call) -> Result<Value, Problem> {
    let overview = match operator(call).describe(None).await {
        Err(error) if error.kind == ErrorKind::NoLink => Overview::default(),
        described => described?,
    };
    Ok(json!({
        "is_core": overview.is_core, "now_ms": call.bridge.now_ms(), "edges": overview.edges, "uplink": overview.uplink, "sites": overview.sites,
        "concerns": overview.concerns(),
        "refused": overview.knocks,
    }))
}

pub(super) async fn invite(call: &Call) -> Result<Value, Problem> {
    let invitation = Invitation {
        name: call.name.clone(),
        valid_ms: i64::from(call.count("valid_hours")?.unwrap_or(VALID_HOURS)) * 3_600_000,
        limits: Default::default(),
        labels: serde_json::from_value::<Option<_>>(call.body["labels"].clone())
            .map_err(|_| Problem::new(Kind::Refused, "the value of each label must be a string"))?
            .unwrap_or_default(),
        replaces: call.body["replace"] == true,
        adopts: call.body["adopt"] == true,
    };
    let Overview { token, edges, .. } = operator(call).change(Change::Invite(invitation)).await?;
    Ok(json!({"edge": call.name, "token": token, "expires_ms": edges.first().and_then(|edge| edge.token_expires_ms)}))
}

pub(super) async fn revoke(call: &Call) -> Result<Value, Problem> {
    let overview = operator(call).change(Change::Revoke(call.name.clone())).await?;
    Ok(json!({"edge": call.name, "revoked": true, "unconfirmed_brokers": overview.unconfirmed}))
}
