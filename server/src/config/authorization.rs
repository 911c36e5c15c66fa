//! Reads the settings of the authorizer and of client quotas.

use super::{error::ConfigError, settings::Settings};
use crate::{auth::Authorizer, quota::QuotaConfig};

const CLASS: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const ALLOW_IF_NO_ACL: &str = "allow.everyone.if.no.acl.found";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Returns `None` if ACLs are off.
pub(super) fn authorizer(settings: &Settings<'_>) -> Result<Option<Authorizer>, ConfigError> {
    match settings.first(&[CLASS]).unwrap_or_default().trim() {
        "" => return Ok(None),
        STANDARD_AUTHORIZER => {}
        other => {
            let allowed = format!("{STANDARD_AUTHORIZER}, or nothing to turn ACLs off; Java plugins are not loaded");
            return Err(ConfigError::not_allowed(CLASS, other, &allowed));
        }
    }
    let list = settings.first(&[SUPER_USERS]).unwrap_or_default();
    let users = list.split(';').map(str::trim).filter(|user| !user.is_empty());
    // Certificate names contain commas, so a list with commas would silently become one principal that nobody has.
    let has_comma_list = |user: &str| user.split(',').skip(1).any(|part| part.trim_start().starts_with("User:"));
    if users.clone().any(|user| !user.starts_with("User:") || has_comma_list(user)) {
        let allowed = "principals separated by semicolons, such as User:alice;User:CN=admin";
        return Err(ConfigError::not_allowed(SUPER_USERS, list, allowed));
    }
    let allow_if_no_acl = settings.value(ALLOW_IF_NO_ACL)?;
    Ok(Some(Authorizer { super_users: users.map(str::to_owned).collect(), allow_if_no_acl }))
}

pub(super) fn quotas(settings: &Settings<'_>) -> Result<QuotaConfig, ConfigError> {
    Ok(QuotaConfig {
        windows: settings.value("quota.window.num")?,
        window_seconds: settings.value("quota.window.size.seconds")?,
        mutation_windows: settings.value("controller.quota.window.num")?,
        mutation_window_seconds: settings.value("controller.quota.window.size.seconds")?,
    })
}
