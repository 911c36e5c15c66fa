//! Reads PEM text, however editors, shells and properties files have changed its line ends.

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::{
    format::{Entries, PKCS7},
    private_key::StoredKey,
};

const INCOMPLETE: &str = "a PEM section is incomplete or not Base64; copy it again, and in a properties file end each \
                          of its lines with a backslash";

pub(crate) fn read(bytes: &[u8]) -> Result<Entries, String> {
    // Without its zero bytes, UTF-16 is ASCII. A line break in an environment variable is often written as `\n`.
    let text = String::from_utf8_lossy(bytes).replace('\0', "").replace("\\n", "\n").replace("\\r", "");
    let mut entries = Entries::default();
    for section in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = section.split_once("-----").ok_or(INCOMPLETE)?;
        let body = || rest.split_once(&format!("-----END {label}-----")).map(|(body, _)| body).ok_or(INCOMPLETE);
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => entries.certificates.push(decode(body()?)?.into()),
            "X509 CRL" => entries.revocation_lists.push(body().and_then(decode).unwrap_or_default()),
            "ENCRYPTED PRIVATE KEY" => entries.keys.push(StoredKey::Pkcs8(decode(body()?)?)),
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" | "DSA PRIVATE KEY" => {
                entries.keys.push(key(body()?)?)
            }
            other => entries.other = entries.other.or(describe(other)),
        }
    }
    // "LS0tLS1CRUdJT" is the start of every PEM section in Base64.
    if text.trim_start().starts_with("LS0tLS1CRUdJT") {
        entries.other = Some("the content is PEM that was encoded in Base64 once more; decode it with `base64 -d`");
    } else if text.trim_start().starts_with("MI") && !text.contains("-----BEGIN ") {
        entries.other = Some("the content is Base64 without the BEGIN and END lines; decode it with `base64 -d`");
    }
    Ok(entries)
}

/// OpenSSL's older format names the cipher in a header: `DEK-Info: AES-256-CBC,IV`.
fn key(body: &str) -> Result<StoredKey, &'static str> {
    let Some((_, header)) = body.split_once("DEK-Info:") else { return decode(body).map(StoredKey::Plain) };
    let (cipher, rest) = header.split_once(',').ok_or(INCOMPLETE)?;
    let cipher = cipher.trim().to_ascii_uppercase();
    let (iv, data) = rest.split_at_checked(if cipher.starts_with("DES") { 16 } else { 32 }).ok_or(INCOMPLETE)?;
    let byte = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let (iv, data) = (iv.as_bytes().chunks(2).map(byte).collect::<Option<_>>(), decode(data).ok());
    // The length of the IV is not known for other ciphers, and their error says that they are not supported.
    Ok(StoredKey::Legacy { cipher, iv: iv.unwrap_or_default(), data: data.unwrap_or_default() })
}

fn decode(body: &str) -> Result<Vec<u8>, &'static str> {
    BASE64_STANDARD.decode(body.split_whitespace().collect::<String>()).map_err(|_| INCOMPLETE)
}

fn describe(label: &str) -> Option<&'static str> {
    Some(match label {
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {
            "the content is a certificate request; use the certificate that the CA has issued for it"
        }
        "PKCS7" | "CMS" => PKCS7,
        "TRUSTED CERTIFICATE" => {
            "the content has OpenSSL's trust settings; remove them with `openssl x509 -in FILE -out certificate.pem`"
        }
        "PUBLIC KEY" | "RSA PUBLIC KEY" => "the content is a public key",
        "OPENSSH PRIVATE KEY" => "the content is a key for SSH; convert a copy with `ssh-keygen -p -m PKCS8 -f FILE`",
        _ => return None,
    })
}
