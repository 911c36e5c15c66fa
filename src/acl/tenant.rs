//! The ACLs of a tenant's devices. They are a part of the tenant, so they go to its edge, and need no authorizer.

use serde_json::{Value, json};
use tidemark_client::{
    admin::{Acl, AclOperation, AclPermission, PatternType, ResourceType},
    wire::mqtt::ACL_PREFIX,
};

use super::rule::{mqtt_filter, spelling};
use crate::{connect::Bootstrap, device::mqtt_acls, failure::Failure, output};

fn stored(acl: &Acl) -> Value {
    json!({
        "device": acl.principal.split_once(':').unwrap_or_default().1,
        "permission": spelling(acl.permission.name()),
        "operation": spelling(acl.operation.name()),
        "filter": mqtt_filter(acl),
    })
}

fn parsed(acl: &Value) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::Topic,
        name: [ACL_PREFIX, acl["filter"].as_str()?].concat(),
        pattern: PatternType::Literal,
        principal: format!("Device:{}", acl["device"].as_str()?),
        host: "*".to_owned(),
        operation: AclOperation::from_name(acl["operation"].as_str()?)?,
        permission: AclPermission::from_name(acl["permission"].as_str()?)?,
    })
}

fn explain(tenant: &str, acls: Option<&[Value]>) {
    match acls {
        None => {
            output::note(&format!("The tenant {tenant} has no ACLs, so its devices may use all of its MQTT topics."))
        }
        Some(acls) if acls.iter().all(|acl| acl["permission"] != "allow") => output::note(&format!(
            "warning: no ACL allows the devices anything; `tidemark acl allow '*' all --mqtt '#' --tenant {tenant}` allows all that is not denied"
        )),
        Some(_) => {}
    }
}

pub(super) fn list(bootstrap: &Bootstrap, tenant: &str) -> Result<Vec<Acl>, Failure> {
    let acls = mqtt_acls(bootstrap, tenant, None)?;
    explain(tenant, acls.as_deref());
    Ok(acls.iter().flatten().filter_map(parsed).collect())
}

pub(super) fn create(bootstrap: &Bootstrap, tenant: &str, acls: &[Acl]) -> Result<(), Failure> {
    let added: Vec<_> = acls.iter().map(stored).collect();
    let mut edit = |all: &mut Option<Vec<Value>>| {
        let all = all.get_or_insert_default();
        all.retain(|acl| !added.contains(acl));
        all.extend(added.clone());
    };
    explain(tenant, mqtt_acls(bootstrap, tenant, Some(&mut edit))?.as_deref());
    Ok(())
}

pub(super) fn remove(
    bootstrap: &Bootstrap,
    tenant: &str,
    is_meant: impl Fn(&Acl) -> bool,
) -> Result<Vec<Acl>, Failure> {
    let mut removed = Vec::new();
    let mut edit = |all: &mut Option<Vec<Value>>| {
        all.iter_mut()
            .for_each(|all| removed.extend(all.extract_if(.., |acl| parsed(acl).is_some_and(|acl| is_meant(&acl)))));
    };
    explain(tenant, mqtt_acls(bootstrap, tenant, Some(&mut edit))?.as_deref());
    Ok(removed.iter().filter_map(parsed).collect())
}
