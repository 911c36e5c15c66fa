//! Reads the keys of `--encrypt-to` and `--identity`. No error repeats a secret key.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use tidemark_operations::backup::{Identities, Recipients};

use crate::failure::Failure;

const FILE_BYTES_MAX: u64 = 1 << 20;

fn read(option: &str, path: &Path) -> Result<String, Failure> {
    if path.to_string_lossy().to_uppercase().contains("AGE-SECRET-KEY-") && !path.exists() {
        return Err(Failure::new(format!("the value of {option} is a secret key"))
            .next("give --encrypt-to the public key, and --identity a file with the secret one"));
    }
    let failed = |cause: String| {
        Failure::new(format!("cannot read {option} {}: {cause}", path.display())).next("name a file with keys of age")
    };
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|cause| failed(cause.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(failed("it is larger than 1 MiB".to_owned()));
    }
    // Windows PowerShell writes redirected output in UTF-16.
    Ok(match bytes.strip_prefix(&[0xff, 0xfe]) {
        Some(wide) => {
            String::from_utf16_lossy(&Vec::from_iter(wide.as_chunks().0.iter().copied().map(u16::from_le_bytes)))
        }
        None => String::from_utf8_lossy(&bytes).into_owned(),
    })
}

/// Each value is a public key, or a file of them.
pub(super) fn recipients(values: &[String]) -> Result<Recipients, Failure> {
    let mut recipients = Recipients::default();
    for value in values {
        if value.starts_with("age1") && !Path::new(value).exists() {
            recipients.add("the value of --encrypt-to", value)?;
        } else {
            recipients.add(value, &read("--encrypt-to", Path::new(value))?)?;
        }
    }
    Ok(recipients)
}

pub(super) fn identities(paths: &[PathBuf]) -> Result<Identities, Failure> {
    let mut identities = Identities::default();
    for path in paths {
        identities.add(&path.to_string_lossy(), &read("--identity", path)?)?;
    }
    Ok(identities)
}
