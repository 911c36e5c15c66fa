//! Validates request paths before routing, and the topics and partitions in them.

use tidemark_client::wire::TOPIC_NAME_LEN_MAX;

use super::{
    error::{Kind, Problem},
    percent,
};

/// Rejects `.` and `..` (also if encoded), encoded slashes, control characters, invalid UTF-8 and double encoding.
///
/// # Errors
/// The path contains one of these.
pub(crate) fn validate(path: &str) -> Result<(), Problem> {
    let invalid = |detail: &str| Err(Problem::new(Kind::InvalidPath, detail));
    for segment in path.split('/') {
        if segment == "." || segment == ".." {
            return invalid("a path segment must not be . or ..");
        }
        if !segment.contains('%') {
            continue;
        }
        let Some(decoded) = percent::decode(segment.as_bytes()) else {
            return invalid("a percent sign must be followed by two hex digits");
        };
        let Ok(decoded) = str::from_utf8(&decoded) else {
            return invalid("the path must be UTF-8");
        };
        if decoded == "." || decoded == ".." {
            return invalid("a path segment must not be . or ..");
        }
        // Iceberg joins the levels of a namespace with this character. Spark tries one to find a table's metadata tables.
        let is_separator = |next| next == '\x1f' && path.starts_with("/iceberg/");
        if decoded.contains(['/', '\\', '%']) || decoded.contains(|next: char| next.is_control() && !is_separator(next))
        {
            return invalid("a path segment must not contain a slash, percent sign or control character");
        }
    }
    Ok(())
}

/// Returns the path that the router knows, if a client has written it in another way: with an encoded colon, as
/// generated clients do, or with a slash at the end, as gateways do that append an empty path.
pub(crate) fn normalized(path: &str) -> Option<String> {
    let trimmed =
        path.strip_suffix('/').filter(|path| path.starts_with("/v1/streams/") || path.starts_with("/topics/"));
    // Hono's examples have such a slash. Deleting `/v1/devices/TENANT/` may be a mistake, so that path stays unknown.
    let trimmed =
        trimmed.or(path.strip_suffix('/').filter(|path| ["/telemetry", "/event", "/v1/tenants"].contains(path)));
    let has_colon = path.contains('%') && (path.contains("%3A") || path.contains("%3a"));
    (trimmed.is_some() || has_colon).then(|| trimmed.unwrap_or(path).replace("%3A", ":").replace("%3a", ":"))
}

/// Checks a topic name against Kafka's rules.
///
/// # Errors
/// The name is invalid.
pub(crate) fn topic(name: &str) -> Result<(), Problem> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let invalid = |detail: String| Err(Problem::new(Kind::InvalidTopic, detail));
    if name.is_empty() || name.len() > TOPIC_NAME_LEN_MAX {
        return invalid(format!("a topic's name must have 1 to {TOPIC_NAME_LEN_MAX} characters"));
    }
    if name == "." || name == ".." || !name.bytes().all(legal) {
        return invalid(
            "a topic's name may only contain ASCII letters, digits, dots, underscores and hyphens".to_owned(),
        );
    }
    Ok(())
}

/// Parses a partition number.
///
/// # Errors
/// The text is not a non-negative 32-bit integer.
pub(crate) fn partition(text: &str) -> Result<i32, Problem> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = if digits { text.parse().ok() } else { None };
    number.ok_or_else(|| Problem::new(Kind::InvalidPath, "the partition must be a non-negative integer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_hide_something_are_refused() {
        let bad = [
            "/v1/streams/../x",
            "/v1/streams/%2e%2e/x",
            "/v1/streams/.%2E/records",
            "/v1/streams/a%00/records",
            "/v1/streams/a%252e/records",
            "/v1/streams/a%2fb/records",
            "/v1/streams/a%5cb/records",
            "/v1/streams/a%/records",
            "/v1/streams/%ff/records",
            "/./",
        ];
        for path in bad {
            assert!(validate(path).is_err(), "{path}");
        }
        for path in ["/", "/v1/streams/a.b-c_1/records", "/v1/streams/a%2Db/records", "//", "/v1/x%20y"] {
            assert!(validate(path).is_ok(), "{path}");
        }
    }

    #[test]
    fn topics_and_partitions_follow_kafkas_rules() {
        let long = "x".repeat(250);
        for name in ["", ".", "..", "a b", "ä", "a/b", "a%2e", "a\0", long.as_str()] {
            assert!(topic(name).is_err(), "{name}");
        }
        for name in ["a", "...", "A.b_c-9", &long[1..]] {
            assert!(topic(name).is_ok(), "{name}");
        }
        for text in ["", "-1", "+1", "1x", "2147483648", " 1"] {
            assert!(partition(text).is_err(), "{text}");
        }
        assert_eq!(partition("2147483647").ok(), Some(i32::MAX));
    }
}
