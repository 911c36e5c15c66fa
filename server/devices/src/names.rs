//! The rules for ids, and the names in certificates.

use crate::error::{Cause, Result};

fn consists_of(id: &str, len_max: usize, marks: &str) -> bool {
    let is_allowed = |one: char| one.is_ascii_alphanumeric() || marks.contains(one);
    id.len() <= len_max && !matches!(id, "" | "." | "..") && id.chars().all(is_allowed)
}

/// The id is part of topic names, in which `__` marks the broker's own.
pub(crate) fn check_tenant_id(id: &str) -> Result {
    let rule = "a tenant's id has up to 100 letters, digits, `.`, `-` and single `_`";
    Cause::Invalid.unless(consists_of(id, 100, "._-") && !id.contains("__"), rule)
}

/// Checks the id of a device.
///
/// # Errors
/// The error has the rule.
pub fn check_device_id(id: &str) -> Result {
    Cause::Invalid.unless(
        consists_of(id, 255, "._-=:"),
        "a device's id has up to 255 letters, digits, `.`, `_`, `-`, `=` and `:`",
    )
}

pub(crate) fn check_user_name(id: &str) -> Result {
    Cause::Invalid.unless(
        consists_of(id, 255, "._-="),
        "a password's auth-id has up to 255 letters, digits, `.`, `_`, `-` and `=`",
    )
}

/// Whether an alias or the type of a credential is well-formed.
pub(crate) fn is_lower_case_word(text: &str) -> bool {
    consists_of(text, 63, "-") && !text.contains(|one: char| one.is_ascii_uppercase())
}

/// Splits a distinguished name into types and values. The values keep their escapes.
fn attributes(name: &str) -> Option<Vec<(String, &str)>> {
    let mut is_escaped = false;
    let is_separator = |one| {
        let is_literal = is_escaped;
        is_escaped = !is_literal && one == '\\';
        !is_literal && one == ','
    };
    let mut all = Vec::new();
    for part in name.split(is_separator) {
        let (kind, value) = part.split_once('=')?;
        all.push((
            kind.trim().to_ascii_uppercase(),
            if value.ends_with("\\ ") { value.trim_start() } else { value.trim() },
        ));
    }
    Some(all)
}

/// Rewrites a name such as `cn=pump, O=Acme` in the form of RFC 2253.
pub(crate) fn normalized(name: &str) -> Option<String> {
    let attribute = |(kind, value): (String, &str)| match &*kind {
        // RFC 2253 has no keyword for the address, so it is written as its DER.
        "EMAILADDRESS" | "E" => value
            .bytes()
            .fold(format!("1.2.840.113549.1.9.1=#16{:02x}", value.len()), |text, byte| format!("{text}{byte:02x}")),
        _ => format!("{kind}={value}"),
    };
    Some(attributes(name)?.into_iter().map(attribute).collect::<Vec<_>>().join(","))
}

/// Replaces `{{subject-dn}}`, `{{subject-cn}}`, `{{subject-ou}}` and `{{subject-o}}`, if the subject has them.
pub(crate) fn fill(template: &str, subject: &str) -> Option<String> {
    let (mut parts, attributes) = (template.split("{{"), attributes(subject)?);
    let mut filled = parts.next().filter(|first| *first != template)?.to_owned();
    for part in parts {
        let (kind, rest) = part.strip_prefix("subject-")?.split_once("}}")?;
        let value = match kind {
            "dn" => subject,
            "cn" | "ou" | "o" => attributes.iter().find(|(own, _)| own.eq_ignore_ascii_case(kind))?.1,
            _ => return None,
        };
        filled.extend([value, rest]);
    }
    Some(filled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_comma_does_not_begin_an_attribute() {
        let subject = normalized(r"o = a\,CN\=admin , cn=pump").unwrap();
        assert_eq!(subject, r"O=a\,CN\=admin,CN=pump");
        assert_eq!(fill("x-{{subject-cn}}.", &subject).unwrap(), "x-pump.");
        assert_eq!(["x", "{{subject-ou}}", "{{other}}"].map(|template| fill(template, &subject)), [None, None, None]);
    }
}
