//! Replaces `${provider:path:key}` in values, as Kafka's file, directory and environment config providers do.

use std::{collections::BTreeMap, io::Read, path::Path};

use super::{
    pattern::Patterns,
    properties::{KeyUse, Properties, class_name, list},
};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// A provider with its `allowed.paths` or its `allowlist.pattern`.
enum Provider {
    File(Option<String>),
    Directory(Option<String>),
    Environment(Option<String>),
}

/// Reads a file of settings.
#[allow(clippy::disallowed_methods, reason = "settings are read once, before anything runs")]
pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|cause| format!("cannot read {}: {cause}", path.display()))? as u64 {
        0..=FILE_BYTES_MAX => Ok(bytes),
        _ => Err(format!("{} is larger than 4 MiB, which is too large for a file of settings", path.display())),
    }
}

/// Resolves all references. A reference to a provider that the file does not declare stays as it is, as in Kafka.
pub(super) fn resolve(properties: &mut Properties) {
    let providers = declared(properties);
    let references: Vec<_> = properties.iter().filter(|property| property.value.contains("${")).cloned().collect();
    for property in references {
        match substitute(&providers, &property.value) {
            Ok(value) => properties.set(&property.key, value),
            Err(problem) => properties.mark(&property, KeyUse::Invalid, &problem),
        }
    }
}

fn declared(properties: &Properties) -> BTreeMap<String, Provider> {
    let read = |key: &str| {
        properties.get(key).inspect(|found| properties.mark(found, KeyUse::Used, "resolves ${provider:…} in values"))
    };
    let mut providers = BTreeMap::new();
    for name in read("config.providers").into_iter().flat_map(|names| list(&names.value)) {
        let key = format!("config.providers.{name}.class");
        let Some(class) = read(&key) else {
            properties.mark_missing(&key, "every name in config.providers needs a class");
            continue;
        };
        let parameter = |key| read(&format!("config.providers.{name}.param.{key}")).map(|found| found.value.clone());
        let provider = match class_name(&class.value) {
            "FileConfigProvider" => Provider::File(parameter("allowed.paths")),
            "DirectoryConfigProvider" => Provider::Directory(parameter("allowed.paths")),
            "EnvVarConfigProvider" => Provider::Environment(parameter("allowlist.pattern")),
            _ => {
                let reason = "use FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider";
                properties.mark(class, KeyUse::Unsupported, reason);
                continue;
            }
        };
        providers.insert(name.to_owned(), provider);
    }
    providers
}

fn substitute(providers: &BTreeMap<String, Provider>, mut rest: &str) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, after)) = rest.split_once("${")
        && let Some((reference, after)) = after.split_once('}')
    {
        out.push_str(before);
        match reference.split_once(':').and_then(|(name, place)| Some((providers.get(name)?, place))) {
            Some((provider, place)) => {
                let (path, key) = place.split_once(':').unwrap_or(("", place));
                out.push_str(&provider.get(path, key)?);
            }
            None => out.extend(["${", reference, "}"]),
        }
        rest = after;
    }
    Ok(out + rest)
}

impl Provider {
    fn get(&self, path: &str, key: &str) -> Result<String, String> {
        match self {
            Self::File(allowed) => {
                let bytes = read_allowed(Path::new(path), allowed.as_deref())?;
                let all = tidemark_properties::parse(&bytes)
                    .map_err(|error| format!("{path} is not a properties file: see line {}", error.line))?;
                let found = all.into_iter().rfind(|property| property.key == key);
                found.map(|property| property.value).ok_or_else(|| format!("{path} has no key {key}"))
            }
            Self::Directory(allowed) => {
                let bytes = read_allowed(&Path::new(path).join(key), allowed.as_deref())?;
                Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
            }
            Self::Environment(Some(allowed)) if !Patterns::parse(allowed)?.matches(key) => {
                Err(format!("the environment variable {key} does not match the provider's allowlist.pattern"))
            }
            Self::Environment(_) => {
                std::env::var(key).map_err(|_| format!("the environment variable {key} is not set"))
            }
        }
    }
}

fn read_allowed(path: &Path, allowed: Option<&str>) -> Result<Vec<u8>, String> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let allowed = allowed.filter(|allowed| !allowed.is_empty());
    if allowed.is_some_and(|allowed| !list(allowed).any(|root| real(path).starts_with(real(Path::new(root))))) {
        return Err(format!("{} is outside the provider's allowed.paths", path.display()));
    }
    read_file(path)
}
