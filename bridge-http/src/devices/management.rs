//! Hono's management API, and the route that sends a command. The registry does the work and checks the permissions.

use std::sync::Arc;

use axum::{extract::Request, http::Method, response::Response};
use futures_util::FutureExt;
use tidemark_client::wire::devices::{ManageDevicesRequest, Parameter};
use tidemark_devices::Cause;
use tidemark_gateway::embedded::Actor;

use super::response::{Refusal, respond, route, segments};
use crate::{
    bridge::{Bridge, DeviceRoutes, route::Route},
    http::{
        proxy::BaseUrl,
        schema::{any, string},
    },
};

/// The name and the meaning of each query parameter.
type Parameters = &'static [(&'static str, &'static str)];

const SEARCH: Parameters = &[
    ("pageSize", "The number of results, up to 200. The default is 30."),
    ("pageOffset", "The number of pages to skip."),
    ("filterJson", r#"A condition such as {"field":"/ext/site","value":"plant-*"}. It may be repeated."#),
    ("sortJson", r#"An order such as {"field":"/id","direction":"desc"}. It may be repeated."#),
    ("details", "With true, tenants have their user, edge and number of devices, and devices their last contact."),
    ("isGateway", "With true or false, only gateways or only other devices are listed."),
];
const TENANCY: Parameters = &[
    ("user", "The user who manages the tenant's devices and owns its prefix."),
    ("edge", "The edge at which the tenant's devices log in."),
    ("quota", "The bytes per second of the user, and those of the devices."),
    ("partitions", "The most partitions under the tenant's prefix."),
    ("disk", "The most bytes under the tenant's prefix on one broker."),
    ("add-administrator", "A further user who manages the tenant. It may be repeated."),
    ("remove-administrator", "A user who no longer does so. It may be repeated."),
    ("add-edge", "A further edge, at which the devices log in that name it in ext.edge. It may be repeated."),
    ("remove-edge", "An edge at which no device of the tenant logs in any more. It may be repeated."),
    ("adopt", "With true, the tenant gets the topics that already have its prefix."),
];
const DELETION: Parameters =
    &[("purge", "With true, the tenant's topics and groups are removed too, also at its edges.")];
const COMMAND: Parameters = &[
    ("command", "The name of the command."),
    ("timeout", "How long to wait for the response, such as 10s. Without it, the command is one-way."),
    ("ttl", "How long the command waits for the device, such as 2h."),
];

#[rustfmt::skip]
static ROWS: [(Method, &str, &str, &str); 17] = [
    (Method::GET, "/v1/tenants", "searchTenants", "Lists tenants."),
    (Method::POST, "/v1/tenants", "createTenant", "Adds a tenant with a generated id."),
    (Method::POST, "/v1/tenants/{tenant}", "createTenantWithId", "Adds a tenant."),
    (Method::GET, "/v1/tenants/{tenant}", "getTenant", "Returns a tenant."),
    (Method::PUT, "/v1/tenants/{tenant}", "updateTenant", "Replaces a tenant."),
    (Method::DELETE, "/v1/tenants/{tenant}", "deleteTenant", "Deletes a tenant with its devices."),
    (Method::GET, "/v1/holdings/{tenant}", "getHoldings", "Lists all that a tenant has, with its limits and their use."),
    (Method::GET, "/v1/devices/{tenant}", "searchDevices", "Lists the devices of a tenant."),
    (Method::POST, "/v1/devices/{tenant}", "createDevice", "Adds a device with a generated id."),
    (Method::DELETE, "/v1/devices/{tenant}", "deleteDevices", "Deletes all devices of a tenant."),
    (Method::POST, "/v1/devices/{tenant}/{device}", "createDeviceWithId", "Adds a device."),
    (Method::GET, "/v1/devices/{tenant}/{device}", "getDevice", "Returns a device."),
    (Method::PUT, "/v1/devices/{tenant}/{device}", "updateDevice", "Replaces a device."),
    (Method::DELETE, "/v1/devices/{tenant}/{device}", "deleteDevice", "Deletes a device."),
    (Method::GET, "/v1/credentials/{tenant}/{device}", "getCredentials", "Returns credentials without their keys."),
    (Method::PUT, "/v1/credentials/{tenant}/{device}", "setCredentials", "Replaces the credentials of a device."),
    (Method::POST, "/v1/commands/{tenant}/{device}", "sendCommand", "Sends a command, and can return its response."),
];

fn parameters(method: &Method, path: &str) -> Parameters {
    match (method.as_str(), &path.split('/').skip(2).collect::<Vec<_>>()[..]) {
        ("GET", ["tenants"]) => &SEARCH[..5],
        ("GET", ["devices", _]) => SEARCH,
        ("POST" | "PUT", ["tenants", ..]) => TENANCY,
        ("DELETE", ["tenants", _]) => DELETION,
        (_, ["commands", ..]) => COMMAND,
        _ => &[],
    }
}

pub(crate) fn routes() -> Vec<Route> {
    const JSON: &str = "application/json";
    let describe = |(method, path, id, summary): &(Method, &'static str, &str, &str)| {
        let route = route(method.clone(), path, id, summary, |bridge, devices, request| {
            serve(bridge, devices, request).boxed()
        });
        let route =
            parameters(method, path).iter().fold(route, |route, (name, meaning)| route.query(name, string(), meaning));
        let conditional = |route: Route| {
            route.header("If-Match", string(), "The ETag that must be current.").status(204, "The change is committed.")
        };
        match *method {
            _ if *id == "sendCommand" => {
                route.body("*/*", any()).response(200, "*/*", any()).response(202, JSON, any())
            }
            Method::GET => route.response(200, JSON, any()),
            Method::POST => route.body(JSON, any()).response(201, JSON, any()),
            Method::PUT => conditional(route).body(JSON, any()),
            _ => conditional(route),
        }
    };
    ROWS.iter().map(describe).collect()
}

async fn serve(bridge: Bridge, routes: DeviceRoutes, request: Request) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
    let (known, mut path, mut given) =
        (parameters(method, head.uri.path()), segments(&head.uri).into_iter().skip(1), Vec::new());
    for (name, value) in form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()) {
        if known.iter().all(|(own, _)| *own != name) {
            let names: Vec<_> = known.iter().map(|(name, _)| name).collect();
            return Err(Cause::Invalid
                .because(format!("the query parameter {name:?} is unknown; the route has {names:?}"))
                .into());
        }
        given.push(Parameter::new(&name, &value));
    }
    for name in ["if-match", "content-type"] {
        given.extend(
            head.headers.get(name).map(|value| Parameter::new(name, &String::from_utf8_lossy(value.as_bytes()))),
        );
    }
    let (body, [resource, tenant, device]) =
        (bridge.bodies().take(&head.headers, body).await?, [(); 3].map(|()| path.next().unwrap_or_default()));
    let request = ManageDevicesRequest {
        method: method.to_string(),
        resource,
        tenant,
        device,
        parameters: given,
        body: body.bytes.clone(),
    };
    let mut response = routes
        .service
        .manage(Actor { principal: bridge.session.principal.clone(), address: bridge.session.address }, request)
        .await;
    let prefix = head.extensions.get::<Arc<BaseUrl>>().map_or("", |base_url| &base_url.prefix);
    response.headers.iter_mut().filter(|one| one.name == "location").for_each(|one| one.value.insert_str(0, prefix));
    let headers: Vec<_> = response.headers.iter().map(|one| (&*one.name, &*one.value)).collect();
    Ok(respond(response.status as u16, &headers, response.body.clone()))
}
