//! One call: its permission, its operation, and what all operations have in common.

use std::sync::Arc;

use serde_json::Value;
use tidemark_client::{
    KafkaError,
    wire::devices::{ManageDevicesRequest, ManageDevicesResponse as Response, Parameter},
};
use tidemark_server_gateway::{Actor, Permission};

use crate::{
    devices::Devices,
    error::{Cause, DeviceError, Result},
    names,
    registry::{CREDENTIALS, DEVICE, Registry, TENANT, Tenant, View},
    schema::{Shape, is_enabled, object, text},
};

pub(super) struct Call<'a> {
    pub devices: &'a Devices,
    pub registry: &'a Registry,
    pub actor: &'a Actor,
    pub request: &'a ManageDevicesRequest,
    /// The version of whatever the call writes.
    pub etag: String,
}

pub(super) fn json(status: i16, body: String) -> Response {
    Response {
        error_code: 0,
        status,
        headers: vec![Parameter::new("content-type", "application/json")],
        body: body.into(),
    }
}

pub(crate) fn refusal(error: &DeviceError) -> Response {
    json(error.cause as i16, error.to_json())
}

pub(super) fn denial(actor: &Actor, permission: &str) -> Response {
    let error = Cause::Forbidden.because(format!("{} needs {permission}", actor.principal));
    Response { error_code: KafkaError::CLUSTER_AUTHORIZATION_FAILED, ..refusal(&error) }
}

fn with_etag(mut response: Response, etag: &str) -> Response {
    response.headers.push(Parameter::new("etag", &format!("\"{etag}\"")));
    response
}

pub(crate) async fn handle(devices: &Devices, actor: &Actor, request: &ManageDevicesRequest) -> Response {
    let call = Call { devices, registry: &devices.registry, actor, request, etag: devices.registry.random_id() };
    call.run().await.unwrap_or_else(|error| refusal(&error))
}

impl Call<'_> {
    async fn run(&self) -> Result<Response> {
        let (broker, ManageDevicesRequest { method, resource, tenant, device, .. }) =
            (&self.devices.cluster.broker, self.request);
        self.registry.refresh().await?;
        let is_own = match (&**method, &**resource) {
            ("POST", "commands") => return self.send_command().await,
            ("GET", "tenants") if tenant.is_empty() => self.registry.tenants().iter().any(|tenant| self.owns(tenant)),
            ("PUT", "tenants") => self.registry.tenant(tenant).is_some_and(|tenant| self.is_self_service(&tenant)),
            ("POST" | "DELETE", "tenants") => false,
            _ => self.registry.tenant(tenant).is_some_and(|tenant| self.owns(&tenant)),
        };
        if !is_own && !broker.authorize(self.actor, Permission::AlterCluster) {
            return Ok(denial(
                self.actor,
                "Alter on the cluster; the administrator of a tenant may manage only its devices and its users",
            ));
        }
        Some(tenant).filter(|id| !id.is_empty()).map_or(Ok(()), |id| names::check_tenant_id(id))?;
        Some(device).filter(|id| !id.is_empty()).map_or(Ok(()), |id| names::check_device_id(id))?;
        let (event, response) = match (&**method, &**resource) {
            ("GET", "tenants") if tenant.is_empty() => return self.search_tenants(),
            ("GET", "holdings") => {
                return self.describe_holdings(broker.may(self.actor, Permission::AlterCluster)).await;
            }
            ("GET", "devices") if device.is_empty() => return self.search_devices().await,
            ("GET", "tenants") => return self.show(&[TENANT, &self.tenant()?.id].concat()),
            ("GET", "devices") => return self.show(&self.tenant()?.key(DEVICE, device)),
            ("GET", "credentials") => return self.show(&self.tenant()?.key(CREDENTIALS, device)),
            ("POST", "tenants") => ("tenant added", self.store_tenant(true).await?),
            ("PUT", "tenants") => ("tenant changed", self.store_tenant(false).await?),
            ("DELETE", "tenants") if self.flag("purge")? == Some(true) => {
                ("tenant purged", self.delete_tenant().await?)
            }
            ("DELETE", "tenants") => ("tenant deleted", self.delete_tenant().await?),
            ("POST", "devices") => ("device added", self.add_device().await?),
            ("PUT", "devices") => ("device changed", self.change_device().await?),
            ("DELETE", "devices") => ("device deleted", self.delete_devices().await?),
            ("PUT", "credentials") => ("credentials of device changed", self.change_credentials().await?),
            ("POST", "imports") => return self.import().await,
            _ => return Err(Cause::Invalid.because("the broker does not have this operation; upgrade it")),
        };
        let subject = Parameter::find(&response.headers, "location")
            .map_or_else(|| format!("/v1/{resource}/{tenant}/{device}"), str::to_owned);
        broker.audit(self.actor, event, subject.trim_end_matches('/'));
        Ok(if method == "DELETE" { response } else { with_etag(response, &self.etag) })
    }

    pub fn owns(&self, tenant: &Tenant) -> bool {
        is_enabled(tenant.spec()) && tenant.administrators().contains(&self.actor.user())
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        Parameter::find(&self.request.parameters, name)
    }

    pub fn number(&self, name: &str, allowed: std::ops::RangeInclusive<i64>) -> Result<Option<i64>> {
        let invalid =
            || Cause::Invalid.because(format!("{name} must be a number from {} to {}", allowed.start(), allowed.end()));
        self.parameter(name)
            .map(|text| text.parse().ok().filter(|number| allowed.contains(number)).ok_or_else(invalid))
            .transpose()
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>> {
        self.parameter(name)
            .map(|text| {
                text.to_ascii_lowercase()
                    .parse()
                    .map_err(|_| Cause::Invalid.because(format!("{name} must be true or false")))
            })
            .transpose()
    }

    pub fn tenant(&self) -> Result<Arc<Tenant>> {
        self.registry.tenant(&self.request.tenant).ok_or_else(|| self.missing(TENANT))
    }

    pub fn missing(&self, key: &str) -> DeviceError {
        let ManageDevicesRequest { tenant, device, .. } = self.request;
        Cause::NotFound.because(match key.starts_with(TENANT) {
            true => format!("there is no tenant {tenant}; `tidemark tenant list` shows the tenants"),
            false => {
                format!("the tenant {tenant} has no device {device}; `tidemark device list {tenant}` shows its devices")
            }
        })
    }

    fn show(&self, key: &str) -> Result<Response> {
        let mut row = self.registry.read(|view| view.row(key)).ok_or_else(|| self.missing(key))?;
        super::credentials::hide_secrets(&mut row["spec"]);
        Ok(with_etag(json(200, row["spec"].to_string()), text(&row["etag"])))
    }

    /// Returns the row that the call replaces or deletes.
    pub fn current(&self, view: View<'_>, key: &str) -> Result<Value> {
        let row = view.row(key).ok_or_else(|| self.missing(key))?;
        Cause::Forbidden.unless(
            !view.of_core.contains_key(key),
            "the core has registered this for the edge; change it in the core",
        )?;
        let is_current = |wanted: &str| {
            ["*", text(&row["etag"])].contains(&wanted.trim().trim_start_matches("W/").trim_matches('"'))
        };
        let matches = self.parameter("if-match").is_none_or(|all| all.split(',').any(is_current));
        Cause::Changed
            .unless(matches, "somebody has changed this since the version in If-Match; read it again")
            .map(|()| row)
    }

    pub fn check_size(&self, bytes: usize) -> Result {
        match self.devices.config.body_bytes_max {
            max if bytes > max => Err(Cause::TooLarge
                .because(format!("the body has {bytes} bytes, and tidemark.devices.registry.body.bytes.max is {max}"))),
            _ => Ok(()),
        }
    }

    /// Reads the body, which errors call `name`.
    pub fn body(&self, shape: &Shape, name: &str) -> Result<Value> {
        let body = &self.request.body;
        if body.is_empty() && self.request.method == "POST" {
            return Ok(object(&mut []));
        }
        self.check_size(body.len())?;
        let media_type = self.parameter("content-type").and_then(|text| text.split(';').next()).unwrap_or_default();
        Cause::Invalid.unless(
            media_type.trim().eq_ignore_ascii_case("application/json"),
            "the request needs a body with the content type application/json",
        )?;
        let value = serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body));
        let mut value = value.map_err(|cause| Cause::Invalid.because(format!("the body is not JSON: {cause}")))?;
        shape.check(&mut value, name).map(|()| value)
    }

    pub fn id_or_new(&self, id: &str) -> String {
        if id.is_empty() { self.registry.new_uuid() } else { id.to_owned() }
    }
}

/// The response to a change. `created` is the path of a new thing, and `warning` names what has no effect.
pub(super) fn done(created: Option<String>, warning: Option<&str>) -> Response {
    let mut response = Response { status: 204, ..Response::default() };
    if let Some(path) = created {
        response = json(201, object(&mut [("id", path.rsplit('/').next().into())]).to_string());
        response.headers.push(Parameter::new("location", &path));
    }
    response.headers.extend(warning.map(|text| Parameter::new("warning", &format!("299 - \"{text}\""))));
    response
}
