//! Lists the users, and lists, creates and deletes ACLs. No route sets a password, because the HTTP port may lack TLS.

use std::net::IpAddr;

use serde_json::{Value, json};
use tidemark_client::admin::{Acl, AclFilter, AclOperation, AclPermission, PatternType, ResourceType};

use super::call::{Call, refusal, wrong_member};
use crate::http::error::{Kind, Problem};

const SECURITY_DISABLED: i16 = 54;

pub(super) const ACL_MEMBERS: &[(&str, &str)] = &[
    ("principal", "string"),
    ("permission", "string"),
    ("operation", "string"),
    ("resource", "string"),
    ("name", "string"),
    ("pattern", "string"),
    ("host", "string"),
];

pub(super) async fn users(call: &Call) -> Result<Value, Problem> {
    let credentials = call.admin.describe_scram_credentials().await.map_err(refusal)?;
    let users = credentials.chunk_by(|one, next| one.user == next.user).map(
        |own| json!({"user": own[0].user, "mechanisms": own.iter().map(|one| one.mechanism.name()).collect::<Value>()}),
    );
    Ok(Value::from_iter([("users", users.collect::<Value>())]))
}

pub(super) async fn delete_user(call: &Call) -> Result<Value, Problem> {
    let (user, mut credentials) =
        (call.required("user")?, call.admin.describe_scram_credentials().await.map_err(refusal)?);
    credentials.retain(|one| one.user == user);
    credentials.first().ok_or_else(|| Problem::new(Kind::NotFound, "there is no such user"))?;
    for one in credentials {
        call.admin.delete_scram_credential(user, one.mechanism).await.map_err(refusal)?;
    }
    Ok(json!({"user": user, "deleted": true}))
}

fn object(acl: &Acl) -> Value {
    json!({
        "principal": acl.principal, "permission": acl.permission.name(), "operation": acl.operation.name(),
        "resource": acl.resource_type.name(), "name": acl.name, "pattern": acl.pattern.name(), "host": acl.host,
    })
}

pub(super) async fn acls(call: &Call) -> Result<Value, Problem> {
    match call.admin.describe_acls(&AclFilter::default()).await {
        Err(error) if error.kafka_error().is_some_and(|own| own.code == SECURITY_DISABLED) => {
            Ok(json!({"enforced": false, "acls": []}))
        }
        described => {
            Ok(json!({"enforced": true, "acls": described.map_err(refusal)?.iter().map(object).collect::<Value>()}))
        }
    }
}

fn acl(call: &Call) -> Result<Acl, Problem> {
    let unknown = |name: &str, such: &str| wrong_member(&format!("{name} must be {such}"));
    // As a filter, the pattern MATCH would delete many ACLs.
    let pattern =
        PatternType::from_name(call.text("pattern").unwrap_or("LITERAL")).filter(|own| *own != PatternType::Match);
    Ok(Acl {
        principal: call.required("principal")?.to_owned(),
        permission: AclPermission::from_name(call.required("permission")?)
            .ok_or_else(|| unknown("permission", "ALLOW or DENY"))?,
        operation: AclOperation::from_name(call.required("operation")?)
            .ok_or_else(|| unknown("operation", "one such as READ"))?,
        resource_type: ResourceType::from_name(call.required("resource")?)
            .ok_or_else(|| unknown("resource", "one such as TOPIC"))?,
        name: call.required("name")?.to_owned(),
        pattern: pattern.ok_or_else(|| unknown("pattern", "LITERAL or PREFIXED"))?,
        host: call.text("host").unwrap_or("*").to_owned(),
    })
}

pub(super) async fn create_acl(call: &Call) -> Result<Value, Problem> {
    let acl = acl(call)?;
    if acl.host != "*" && acl.host.parse::<IpAddr>().is_err() {
        return Err(wrong_member("host must be * or one IP address"));
    }
    call.admin.create_acls(std::slice::from_ref(&acl)).await.map(|()| object(&acl)).map_err(refusal)
}

pub(super) async fn delete_acl(call: &Call) -> Result<Value, Problem> {
    let deleted = call.admin.delete_acls(&[(&acl(call)?).into()]).await.map_err(refusal)?;
    deleted.first().map(object).ok_or_else(|| Problem::new(Kind::NotFound, "there is no such ACL"))
}
