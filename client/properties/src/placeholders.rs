//! Replaces `${provider:path:key}` in values, as Kafka's file, directory and environment config providers do.

use std::{collections::BTreeMap, io::Read, path::Path};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// Tells whether a name matches a Java regular expression as a whole. The error names a pattern that does not compile.
pub type Matcher = fn(pattern: &str, name: &str) -> Result<bool, String>;

/// The providers that `config.providers` declares.
#[derive(Debug)]
pub struct Providers {
    by_name: BTreeMap<String, Provider>,
    matcher: Matcher,
}

/// A provider with its `allowed.paths` or its `allowlist.pattern`.
#[derive(Debug)]
enum Provider {
    File(Option<String>),
    Directory(Option<String>),
    Environment(Option<String>),
}

/// A provider that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnusableProvider {
    /// The key of its class, which is missing or names another class than Kafka's three.
    pub key: String,
    /// The next step.
    pub advice: &'static str,
}

/// Reads a file of settings, up to 4 MiB.
///
/// # Errors
/// The message names the file and the cause.
#[allow(clippy::disallowed_methods, reason = "settings are read once, before anything runs")]
pub fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|cause| format!("cannot read {}: {cause}", crate::shown_path(path)))? as u64 {
        0..=FILE_BYTES_MAX => Ok(bytes),
        _ => Err(format!("{} is larger than 4 MiB, which is too large for a file of settings", path.display())),
    }
}

/// Returns the first part of a value that looks like a placeholder, as `${env:NAME}` and `${NAME}` do.
pub fn find(value: &str) -> Option<&str> {
    value.match_indices("${").find_map(|(start, _)| {
        let placeholder = &value[start..=start + value[start..].find('}')?];
        let inside = &placeholder[2..placeholder.len() - 1];
        let is_name = match inside.split_once(':') {
            Some((provider, _)) => provider.chars().all(|next| next.is_ascii_alphanumeric() || "_-".contains(next)),
            None => inside.chars().all(|next| next.is_ascii_uppercase() || next.is_ascii_digit() || next == '_'),
        };
        (is_name && inside.starts_with(|first: char| first.is_ascii_alphabetic())).then_some(placeholder)
    })
}

impl Providers {
    /// Reads the declarations. `get` returns the value of a key.
    pub fn declared(get: impl Fn(&str) -> Option<String>, matcher: Matcher) -> (Self, Vec<UnusableProvider>) {
        let (mut by_name, mut unusable) = (BTreeMap::new(), Vec::new());
        for name in list(&get("config.providers").unwrap_or_default()) {
            let key = format!("config.providers.{name}.class");
            let Some(class) = get(&key) else {
                unusable.push(UnusableProvider { key, advice: "every name in config.providers needs a class" });
                continue;
            };
            let parameter = |key| get(&format!("config.providers.{name}.param.{key}"));
            let provider =
                match class.strip_prefix("org.apache.kafka.").map_or(Some(&*class), |own| own.rsplit('.').next()) {
                    Some("FileConfigProvider") => Provider::File(parameter("allowed.paths")),
                    Some("DirectoryConfigProvider") => Provider::Directory(parameter("allowed.paths")),
                    Some("EnvVarConfigProvider") => Provider::Environment(parameter("allowlist.pattern")),
                    _ => {
                        let advice = "use FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider";
                        unusable.push(UnusableProvider { key, advice });
                        continue;
                    }
                };
            by_name.insert(name.to_owned(), provider);
        }
        (Self { by_name, matcher }, unusable)
    }

    /// Returns whether a placeholder names a declared provider.
    pub fn serves(&self, placeholder: &str) -> bool {
        let name = placeholder.strip_prefix("${").and_then(|inside| inside.split_once(':'));
        name.is_some_and(|(name, _)| self.by_name.contains_key(name))
    }

    /// Replaces the placeholders in a value, and returns the first cause for which a provider had no value. That
    /// placeholder stays as it is, and so does one that names no declared provider, as in Kafka.
    pub fn substitute(&self, mut rest: &str) -> (String, Option<String>) {
        let (mut out, mut problem) = (String::new(), None);
        while let Some((before, after)) = rest.split_once("${")
            && let Some((reference, after)) = after.split_once('}')
        {
            out.push_str(before);
            let value = reference.split_once(':').and_then(|(name, place)| {
                let (path, key) = place.split_once(':').unwrap_or(("", place));
                Some(self.by_name.get(name)?.get(path, key, self.matcher))
            });
            match value {
                Some(Ok(value)) => out.push_str(&value),
                failed => {
                    problem = problem.or(failed.and_then(Result::err));
                    out.extend(["${", reference, "}"]);
                }
            }
            rest = after;
        }
        (out + rest, problem)
    }
}

impl Provider {
    fn get(&self, path: &str, key: &str, matcher: Matcher) -> Result<String, String> {
        match self {
            Self::File(allowed) => {
                let bytes = read_allowed(Path::new(path), allowed.as_deref())?;
                let all = crate::parse(&bytes)
                    .map_err(|error| format!("{path} is not a properties file: see line {}", error.line))?;
                let found = all.into_iter().rfind(|property| property.key == key);
                found.map(|property| property.value).ok_or_else(|| format!("{path} has no key {key}"))
            }
            Self::Directory(allowed) => {
                let bytes = read_allowed(&Path::new(path).join(key), allowed.as_deref())?;
                Ok(crate::text::decode(&bytes).trim_start_matches('\u{feff}').trim().to_owned())
            }
            Self::Environment(Some(allowed)) if !matcher(allowed, key)? => {
                Err(format!("the environment variable {key} does not match the provider's allowlist.pattern"))
            }
            Self::Environment(_) => {
                std::env::var(key).map_err(|_| format!("the environment variable {key} is not set"))
            }
        }
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn read_allowed(path: &Path, allowed: Option<&str>) -> Result<Vec<u8>, String> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let allowed = allowed.filter(|allowed| !allowed.is_empty());
    if allowed.is_some_and(|allowed| !list(allowed).any(|root| real(path).starts_with(real(Path::new(root))))) {
        return Err(format!("{} is outside the provider's allowed.paths", path.display()));
    }
    read_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_told_from_other_text_with_a_dollar_sign() {
        assert_eq!(find(r#"user_a="x${" user_b="${env:B}";"#), Some("${env:B}"));
        assert_eq!(find("${ADMIN_PASSWORD}"), Some("${ADMIN_PASSWORD}"));
        for text in ["RULE:^CN=(?<name>.*)$/${name}/", "$1${2}", "${}", "${env:", "pa$${{x}"] {
            assert_eq!(find(text), None, "{text}");
        }
    }
}
