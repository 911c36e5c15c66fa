//! Serves the page. Its three files are compiled into the program as they are.

use axum::{
    extract::State,
    http::{
        HeaderMap, Method,
        header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
    },
    response::{IntoResponse, Redirect, Response},
};

use crate::{
    bridge::{Bridge, route::Route},
    http::{credential::unauthorized, error::Problem},
};

/// The browser loads nothing from other hosts, runs no inline script, and lets no other page embed this one.
const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) fn routes() -> Vec<Route> {
    let script = || async { file("text/javascript; charset=utf-8", include_str!("script.js")) };
    let style = || async { file("text/css; charset=utf-8", include_str!("style.css")) };
    vec![
        Route::new(Method::GET, "/console/script.js", "getConsoleScript", script)
            .public()
            .summary("Returns the script of the page at /.")
            .status(200, "The script."),
        Route::new(Method::GET, "/console/style.css", "getConsoleStyle", style)
            .public()
            .summary("Returns the style sheet of the page at /.")
            .status(200, "The style sheet."),
        Route::new(Method::GET, "/login", "logIn", log_in)
            .summary("Makes a browser ask for a password, and then returns to the page at /.")
            .status(303, "The credentials are valid, or the bridge has no logins."),
    ]
}

/// A browser sends the credentials to every path beside or below the one that asked, so this route is at the top level.
/// The router has already rejected wrong credentials.
async fn log_in(State(bridge): State<Bridge>, headers: HeaderMap) -> Result<Redirect, Problem> {
    let has_logins = bridge.host.logins.as_ref().is_some_and(|logins| logins.checks_credentials());
    if has_logins && !headers.contains_key(AUTHORIZATION) { Err(unauthorized()) } else { Ok(Redirect::to("./")) }
}

pub(crate) fn page() -> Response {
    file("text/html; charset=utf-8", include_str!("index.html"))
}

fn file(content_type: &'static str, text: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, text).into_response()
}
