//! The routes that sum a topic up over time. Each takes a turn among the downloads.

use axum::{
    Json,
    extract::{Path, Request, State},
    http::{Method, Uri},
};
use serde_json::Value;
use tidemark_client::{Bound, timestamp};
use tidemark_query::position::looks_like_time;
use tidemark_table::{Buckets, Plot};

use super::{
    download::take_turn,
    read_params::parse_cursor,
    replay::posted_cursor,
    selection::{self, Selection},
};
use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::Problem,
        path,
        query::{Query, invalid},
        schema::{any, array, boolean, integer, nullable, object, string, unsigned},
    },
};

const PARAMETERS: [&str; 3] = ["from", "to", "buckets"];
const BUCKETS: usize = 100;
const BUCKETS_MAX: usize = 500;

pub(crate) fn routes() -> Vec<Route> {
    let described = |route: Route, members: &[(&str, Value)]| {
        route
            .query("from", string(), "The start: a date, milliseconds since 1970, `now`, or a time ago such as `-1d`.")
            .query("to", string(), "The exclusive end, in the same form.")
            .query("buckets", unsigned(), "The most parts of the range, up to 500. The default is 100.")
            .response(
                200,
                "application/json",
                object(&[&[("from", integer()), ("to", integer()), ("step", integer())], members].concat()),
            )
    };
    let counts = Route::new(Method::GET, "/v1/streams/{topic}/records:count", "countRecords", count)
        .summary("Counts the records in each part of a range of time.");
    let values = Route::new(Method::POST, "/v1/streams/{topic}/records:plot", "plotRecords", plot)
        .summary("Sums up the first column of select over time, by its second column or by key. It needs from and to.")
        .body("application/json", object(&[("cursor?", string())]));
    vec![
        described(counts, &[("counts", array(unsigned())), ("exact", boolean()), ("time?", string())]),
        described(selection::describe(values), &[("series", array(any())), ("next_cursor", nullable(string()))]),
    ]
}

fn range(bridge: &Bridge, query: &Query) -> Result<([Option<i64>; 2], usize), Problem> {
    let time = |name, open: Bound| match query.bound(name, bridge.now_ms())? {
        None => Ok(None),
        Some(Bound::Timestamp(ms)) => Ok(Some(ms)),
        Some(Bound::Offset(number)) if looks_like_time(number) => Ok(Some(timestamp::for_search(number))),
        Some(bound) if bound == open => Ok(None),
        Some(_) => Err(invalid(format!("{name} must be a time, such as -1h, now, 2026-11-23 or @MILLISECONDS"))),
    };
    match [time("from", Bound::Earliest)?, time("to", Bound::Latest)?] {
        [Some(from), Some(to)] if to <= from => Err(invalid("to must be later than from".to_owned())),
        times => Ok((times, query.number("buckets", BUCKETS_MAX)?.unwrap_or(BUCKETS))),
    }
}

async fn count(State(bridge): State<Bridge>, Path(topic): Path<String>, uri: Uri) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    let ((times, buckets), _turn) =
        (range(&bridge, &Query::parse(uri.query(), &PARAMETERS)?)?, take_turn(&bridge).await?);
    Ok(Json(tidemark_table::timeline(&bridge.session.client, &topic, times, buckets).await?))
}

async fn plot(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    let (head, body) = request.into_parts();
    let query = Query::parse(head.uri.query(), &[&PARAMETERS[..], &selection::PARAMETERS].concat())?;
    let selection = Selection::parse(&query)?.filter(|own| own.query.columns().is_some_and(|all| all.len() <= 2));
    let filter = match selection {
        Some(own) => own.filter(&bridge, &topic, false).await?,
        None => None,
    };
    let (([Some(from), Some(to)], count), Some(mut filter)) = (range(&bridge, &query)?, filter) else {
        return Err(invalid(
            "a plot needs times in from and to, and select with one or two columns, such as value.t".to_owned(),
        ));
    };
    let cursor = parse_cursor(posted_cursor(&bridge, &head.headers, body).await?.as_deref())?;
    let _turn = take_turn(&bridge).await?;
    Ok(Json(Plot::read(&bridge.session.client, &topic, (Buckets::new(from, to, count), cursor), &mut filter).await?))
}
