//! Checks the secret of a GET request, has the caller admitted like any other, and writes its record.

use std::time::Duration;

use axum::{
    extract::{Path, Request, State},
    http::{
        HeaderValue, Method, StatusCode,
        header::{ALLOW, AUTHORIZATION, CACHE_CONTROL, LOCATION, REFERRER_POLICY},
    },
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::Value;
use tidemark_client::ProducerRecord;
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::values;
use crate::{
    bridge::{Bridge, admission, route::Route},
    http::{
        credential::Source,
        error::{Kind, Problem},
        proxy,
        schema::string,
    },
    records::input::{Input, ItemFormat, set_content_type},
    streams::produce,
};

const PATH: &str = "/v1/streams/{topic}/report/{secret}";
/// At most one wrong secret is logged in this time.
const AUDIT_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) fn routes() -> Vec<Route> {
    let row = |(path, id)| {
        // The handler has the caller admitted after it has checked the secret.
        Route::new(Method::GET, path, id, report)
            .public()
            .summary("Writes the query as a JSON object, if the secret is one of tidemark.http.report.secrets.")
            .query("key", string(), "The key, unless the path has one.")
            .response(200, "application/json", produce::position_schema())
    };
    [(PATH, "report"), ("/v1/streams/{topic}/report/{secret}/{key}", "reportWithKey")].map(row).into()
}

#[derive(Deserialize)]
struct Parameters {
    topic: String,
    secret: String,
    key: Option<String>,
}

async fn report(State(bridge): State<Bridge>, Path(parameters): Path<Parameters>, request: Request) -> Response {
    let mut response = admit(&bridge, parameters, request).await.into_response();
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

async fn admit(bridge: &Bridge, parameters: Parameters, mut request: Request) -> Result<Response, Problem> {
    let reports = &bridge.config.reports;
    if !reports.is_enabled() {
        return Err(Problem::new(
            Kind::UnknownPath,
            "writing with GET is off; tidemark.http.report.secrets turns it on",
        ));
    }
    if request.method() != Method::GET {
        return Err(
            Problem::new(Kind::MethodNotAllowed, "only GET writes").header(ALLOW, HeaderValue::from_static("GET"))
        );
    }
    if !reports.allows(&parameters.topic, &parameters.secret) {
        audit(bridge, &request);
        return Err(Problem::new(
            Kind::Forbidden,
            "tidemark.http.report.secrets does not have this secret for this topic",
        ));
    }
    if let Some(authorization) = &reports.authorization {
        request.headers_mut().insert(AUTHORIZATION, authorization.clone());
    }
    let handler = |request, session| {
        let input = decode(&parameters, &request);
        async move { write(&session, &parameters.topic, input?).await }.map(IntoResponse::into_response)
    };
    admission::admit(bridge, request, PATH, handler).await
}

fn decode(parameters: &Parameters, request: &Request) -> Result<Input, Problem> {
    let mut values = values::parse(request.uri().query().unwrap_or_default());
    let key = match (&parameters.key, values.get("key")) {
        (None, Some(Value::String(_))) => values.remove("key").and_then(|key| key.as_str().map(str::to_owned)),
        (key, _) => key.clone(),
    };
    let value = Value::from(values).to_string();
    if key.iter().chain([&value]).any(|text| text.contains(&parameters.secret)) {
        let detail = "the query or the key repeats the secret, which must not be stored; keep it in the path only";
        return Err(Problem::new(Kind::InvalidParameter, detail));
    }
    let mut record = ProducerRecord { key: key.map(Into::into), ..ProducerRecord::default() };
    set_content_type(&mut record, "application/json");
    Input::decode(ItemFormat::Value, record, value.into())
}

async fn write(bridge: &Bridge, topic: &str, input: Input) -> Result<Response, Problem> {
    let (stored, expired) = produce::store(bridge, topic, input, None).await?;
    let mut response = produce::written(None, topic, &stored, expired, false);
    // Many devices take only 200 for success, and some follow every Location.
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().remove(LOCATION);
    Ok(response)
}

/// Logs only the address, because a mistyped URL can have the secret in the place of the topic.
fn audit(bridge: &Bridge, request: &Request) {
    static LOGGED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let Some(Source { address, .. }) = Source::of(request.extensions()) else { return };
    let mut logged_at = LOGGED_AT.lock();
    if logged_at.is_none_or(|at| at.elapsed() >= AUDIT_INTERVAL) {
        *logged_at = Some(Instant::now());
        let address =
            proxy::client_address(request.headers(), *address, &bridge.config.trusted_proxies).unwrap_or(*address);
        tracing::warn!(target: "audit", %address, "refused a write with GET, because its secret or its topic is wrong");
    }
}
