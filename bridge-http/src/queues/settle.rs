//! `records:acknowledge`, `records:release`, `records:reject` and `records:extend`. The status is 200 only if every receipt
//! has succeeded, because many clients read nothing else.

use axum::{
    Json,
    extract::{Request, State},
    http::Method,
};
use serde_json::{Value, json};
use tidemark_client::{
    queue::{Acknowledgement, Settled},
    wire::queue::{DELAY_MS_MAX, ENTRIES_MAX},
};

use super::request::{self, QueuePath, duration, invalid, problem};
use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem},
        schema::{array, object, string, unsigned},
    },
};

const LOCK_LOST: &str = "its lock has ended, by expiry, a release, a new leader, a reset or a deletion";
const FINISHED: &str = "the record is finished already, and is not delivered again";

pub(crate) fn routes() -> Vec<Route> {
    let result = object(&[("receipt", string()), ("result", string()), ("lock_ms?", unsigned())]);
    let route = |path, id, how, summary| {
        let optional = known(how).get(1).map(|name| format!("{name}?"));
        let mut members = vec![("receipts", array(string()))];
        members.extend(optional.as_deref().map(|name| (name, duration())));
        Route::new(Method::POST, path, id, move |bridge, path, request| settle(bridge, path, request, how))
            .summary(summary)
            .body("application/json", object(&members))
            .response(200, "application/json", object(&[("results", array(result.clone()))]))
    };
    vec![
        route(
            "/v1/groups/{group}/queues/{topic}/records:acknowledge",
            "acknowledgeRecords",
            Acknowledgement::Accept,
            "Marks received records as processed.",
        ),
        route(
            "/v1/groups/{group}/queues/{topic}/records:release",
            "releaseRecords",
            Acknowledgement::Release,
            "Counts a failed attempt, so that the records are delivered again.",
        ),
        route(
            "/v1/groups/{group}/queues/{topic}/records:reject",
            "rejectRecords",
            Acknowledgement::Reject,
            "Gives records up. They become dead letters if the group has a topic for them.",
        ),
        route(
            "/v1/groups/{group}/queues/{topic}/records:extend",
            "extendRecords",
            Acknowledgement::Renew,
            "Starts the locks of received records again.",
        ),
    ]
}

/// Returns the members that a body may have.
fn known(how: Acknowledgement) -> &'static [&'static str] {
    match how {
        Acknowledgement::Release => &["receipts", "delay"],
        Acknowledgement::Renew => &["receipts", "lock"],
        Acknowledgement::Accept | Acknowledgement::Reject => &["receipts"],
    }
}

async fn settle(
    State(bridge): State<Bridge>,
    path: QueuePath,
    request: Request,
    how: Acknowledgement,
) -> Result<Json<Value>, Problem> {
    let (queue, members) = request::parse(&bridge, path, request, known(how)).await?;
    let duration = members.duration("delay", &(0..=DELAY_MS_MAX), "up to 7 days")?.or(members.lock()?);
    let texts = members.get("receipts", "an array of at most 10,000 receipts", |value| {
        value.as_array().filter(|all| all.len() <= ENTRIES_MAX)
    })?;
    let texts = texts.ok_or_else(|| {
        invalid(r#"the body must have the receipts of records:receive, as {"receipts":["…"]}"#.to_owned())
    })?;
    let mut receipts = Vec::with_capacity(texts.len());
    for (place, text) in texts.iter().enumerate() {
        receipts.push(text.as_str().and_then(|text| queue.parse_receipt(text)).ok_or_else(|| {
            let detail =
                format!("receipts[{place}] is not a receipt of this group and topic, so no record was changed");
            Problem::new(Kind::InvalidReceipt, detail).member("index", place)
        })?);
    }
    let (mut results, mut stale, mut failure) = (Vec::new(), None, None);
    for (place, settled) in queue.settle(&receipts, how, duration).await.into_iter().enumerate() {
        let mut result = json!({"receipt": texts[place], "result": "done"});
        match settled {
            Ok(Settled::Done(lock)) if how == Acknowledgement::Renew => {
                result["lock_ms"] = (lock.as_millis() as u64).into()
            }
            Ok(Settled::Done(_)) => {}
            Ok(Settled::LockLost) => {
                (result["result"], stale) = ("lock-lost".into(), stale.or(Some((place, LOCK_LOST))))
            }
            Ok(Settled::Finished) => (result["result"], stale) = ("finished".into(), stale.or(Some((place, FINISHED)))),
            Err(error) => {
                (result["result"], failure) =
                    (if error.retryable() { "unknown" } else { "refused" }.into(), Some(error))
            }
        }
        results.push(result);
    }
    let stale = stale.map(|(place, why)| {
        Problem::new(
            Kind::StaleReceipt,
            format!("receipts[{place}] has changed nothing: {why}; `results` has the result for each receipt"),
        )
    });
    match failure.map(problem).or(stale) {
        Some(problem) => Err(problem.member("results", results)),
        None => Ok(Json(json!({"results": results}))),
    }
}
