//! Tells a path from a key or a password that was written in its place, so that no message repeats a secret.

use std::{borrow::Cow, path::Path};

/// The endings of the files that settings name.
const EXTENSIONS: &str = "ca cer cert cfg chain conf config crt der example jceks jks json jwks jwt key keystore \
                          p12 p7b p8 pem pfx pk8 pkcs12 properties props store token truststore txt";

/// Returns whether a value contains PEM text, or a part of it.
pub fn has_pem(value: &str) -> bool {
    ["-----BEGIN", "-----END", "PRIVATE KEY"].iter().any(|marker| value.contains(marker))
}

/// Returns whether a value has the form of a path: it has a usual ending, or it names a file in a directory from the
/// root or from the working directory. Any other value may be a secret.
pub fn is_path(value: &str) -> bool {
    let is_extension = |ending: &str| EXTENSIONS.split(' ').any(|known| known.eq_ignore_ascii_case(ending));
    let is_plain = |next: char| next.is_alphanumeric() || "/._-@~ \\:()".contains(next);
    let has_directory = value.starts_with("./")
        || value.starts_with("../")
        || value.strip_prefix('/').is_some_and(|rest| rest.contains('/'));
    !has_pem(value)
        && value.chars().all(is_plain)
        && (has_directory || value.rsplit_once('.').is_some_and(|(_, ending)| is_extension(ending)))
}

/// Returns the text by which a message names a file. If no such file exists and the name may be a secret, the text
/// says so instead.
pub fn shown_path(path: &Path) -> Cow<'_, str> {
    let text = path.to_string_lossy();
    if text.is_empty() || is_path(&text) || path.symlink_metadata().is_ok() {
        text
    } else if has_pem(&text) {
        "[PEM text in place of a path]".into()
    } else {
        "[not shown, because it may be a secret]".into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_shown_and_secrets_are_not() {
        for path in ["ca.pem", "certs/Server.P12", "/run/secrets/keystore", "./key", r"C:\certs\a b.jks", "/", "src"] {
            assert_eq!(shown_path(Path::new(path)), path);
        }
        for secret in [
            "hunter2",
            "Summer.2024",
            "/x8fK3aQ",
            "/x8f/K+3a==",
            "MIGHAgEAMBMGByqGSM49/AgEGCCqGSM49",
            "/a/b/-----BEGIN PRIVATE KEY-----",
            "sasl.password=hunter2\nssl.ca.location=ca.pem",
            "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhIn0.c2ln",
        ] {
            assert!(shown_path(Path::new(secret)).starts_with('['), "{secret}");
        }
    }
}
