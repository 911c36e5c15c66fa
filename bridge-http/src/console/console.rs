//! Serves the console. Its files are compiled into the program as they are.

use axum::{
    extract::{Path, State},
    http::{
        HeaderMap, Method,
        header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
    },
    response::{IntoResponse, Redirect, Response},
};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        credential::unauthorized,
        error::{Kind, Problem},
    },
};

/// The browser loads nothing from other hosts, runs no inline script, and lets no other page embed this one.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

macro_rules! included {
    ($($name:literal)*) => { &[$(($name, include_str!($name))),*] };
}

/// The files in the folders.
const PARTS: &[(&str, &str)] = included! {
    "charts/axes.js" "charts/chart.js" "charts/lines.js" "charts/sites.js" "charts/traffic.js"
    "lib/api.js" "lib/dialog.js" "lib/dom.js" "lib/format.js" "lib/json.js" "lib/table.js" "lib/view.js"
    "lib/widgets.js"
    "pages/command.js" "pages/devices.js" "pages/edges.js" "pages/group.js" "pages/groups.js" "pages/letters.js"
    "pages/overview.js" "pages/partitions.js" "pages/reset.js" "pages/settings.js" "pages/tenants.js"
    "pages/queue.js" "pages/topic.js" "pages/topics.js"
    "pages/mqtt.js" "pages/tree.js" "pages/access.js" "pages/consumers.js" "pages/mirrors.js" "pages/routes.js"
    "pages/tables.js"
    "records/actions.js" "records/fields.js" "records/live.js" "records/plot.js" "records/range.js"
    "records/reader.js" "records/rows.js" "records/search.js" "records/sums.js" "records/binary.js"
    "records/newest.js" "records/words.js"
    "styles/charts.css" "styles/content.css" "styles/controls.css" "styles/mark.svg"
};

pub(crate) fn routes() -> Vec<Route> {
    let script = || async { file(SCRIPT, include_str!("script.js")) };
    let style = || async { file(STYLE, include_str!("style.css")) };
    vec![
        Route::new(Method::GET, "/console/script.js", "getConsoleScript", script)
            .public()
            .summary("Returns the script of the page at /.")
            .status(200, "The script."),
        Route::new(Method::GET, "/console/style.css", "getConsoleStyle", style)
            .public()
            .summary("Returns the style sheet of the page at /.")
            .status(200, "The style sheet."),
        Route::new(Method::GET, "/console/{folder}/{file}", "getConsolePart", part)
            .public()
            .summary("Returns another file of the page at /. Their names can change with each release.")
            .status(200, "The file."),
        Route::new(Method::GET, "/login", "logIn", log_in)
            .summary("Makes a browser ask for a password, and then returns to the page at /.")
            .status(303, "The credentials are valid, or the bridge has no logins."),
    ]
}

async fn part(Path((folder, name)): Path<(String, String)>) -> Result<Response, Problem> {
    let found = PARTS.iter().find(|(path, _)| path.split_once('/') == Some((&folder, &name)));
    let (_, text) = found.ok_or_else(|| Problem::new(Kind::NotFound, "the console has no such file"))?;
    Ok(match name.rsplit('.').next() {
        Some("js") => file(SCRIPT, text),
        Some("css") => file(STYLE, text),
        _ => file("image/svg+xml", text),
    })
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
