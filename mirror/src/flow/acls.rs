//! Copies the ACLs of the mirrored topics by MirrorMaker 2's rules: nobody gains the permission to write to a copy, and
//! no ACL of the target is deleted.

use std::{collections::BTreeSet, future::pending};

use tidemark_client::{
    Admin, ClientError,
    admin::{Acl, AclFilter, AclOperation, AclPermission, PatternType, ResourceType},
};
use tokio::time::sleep;

use super::schedule::Schedule;
use crate::{Selection, lookup::has_code, relay::session::Session};

/// The cluster has no authorizer.
const SECURITY_DISABLED: i16 = 54;

pub(super) async fn run(session: &Session<'_>) -> ! {
    let Some(interval) = session.config.acls_interval else { pending::<!>().await };
    let mut schedule = Schedule::new("copy ACLs (sync.topic.acls.enabled)", interval, &session.config.target);
    loop {
        let result = match missing(&session.source.admin, &session.target.admin, &session.config.selection).await {
            Ok(acls) if !acls.is_empty() => session.target.admin.create_acls(&acls).await,
            other => other.map(drop),
        };
        sleep(schedule.pause_after(result)).await;
    }
}

/// Returns the ACLs that the target lacks.
pub(super) async fn missing(source: &Admin, target: &Admin, selection: &Selection) -> Result<Vec<Acl>, ClientError> {
    let filter = AclFilter {
        resource_type: Some(ResourceType::Topic),
        pattern: Some(PatternType::Literal),
        ..AclFilter::default()
    };
    let acls = match source.describe_acls(&filter).await {
        Err(error) if has_code(&error, SECURITY_DISABLED) => Vec::new(),
        Err(ClientError::UnsupportedVersion { .. }) => Vec::new(),
        acls => acls?,
    };
    let mut wanted: BTreeSet<Acl> = acls.into_iter().filter_map(|acl| for_copy(acl, selection)).collect();
    if !wanted.is_empty() {
        for existing in target.describe_acls(&filter).await? {
            wanted.remove(&existing);
        }
    }
    Ok(wanted.into_iter().collect())
}

fn for_copy(acl: Acl, selection: &Selection) -> Option<Acl> {
    // A wildcard would apply to the target's own topics as well.
    if acl.name == "*" || !selection.contains(&acl.name) {
        return None;
    }
    let operation = match (acl.permission, acl.operation) {
        (AclPermission::Allow, AclOperation::Write) => return None,
        (AclPermission::Allow, AclOperation::All) => AclOperation::Read,
        (_, operation) => operation,
    };
    Some(Acl { name: selection.copy_of(&acl.name), operation, ..acl })
}
