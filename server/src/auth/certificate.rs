//! Reads the names and the validity period of an X.509 certificate. `os::network` verifies its signature.

use x509_parser::{
    asn1_rs::{Tag, ToDer},
    extensions::GeneralName,
    x509::{AttributeTypeAndValue, X509Name},
};

/// The attribute types that RFC 2253 prints by name.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The fields of a certificate that the broker uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The subject in RFC 2253 format as Java prints it, so that ACLs written for Kafka match.
    pub subject: String,
    /// The DNS names among the subject alternative names.
    pub dns_names: Vec<String>,
    /// The start of the validity period, in milliseconds since the epoch.
    pub not_before_ms: i64,
    /// The end of the validity period, in milliseconds since the epoch.
    pub not_after_ms: i64,
}

impl Certificate {
    /// Parses DER. Returns `None` if it is malformed.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let extension = certificate.subject_alternative_name().ok()?;
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        let dns_names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        });
        Some(Self {
            subject: distinguished_name(certificate.subject())?,
            dns_names: dns_names.collect(),
            not_before_ms: certificate.validity().not_before.timestamp().saturating_mul(1000),
            not_after_ms: certificate.validity().not_after.timestamp().saturating_mul(1000),
        })
    }
}

fn distinguished_name(name: &X509Name<'_>) -> Option<String> {
    let parts = name.iter().map(|part| Some(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+")));
    let mut parts = parts.collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(text(attribute)) {
        return Some(format!("{keyword}={}", escape(&text)));
    }
    let der = attribute.attr_value().to_der_vec().ok()?;
    let hex: Vec<String> = der.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{}=#{}", keyword.unwrap_or(&oid), hex.concat()))
}

fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString | Tag::GeneralString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let inner = text.len() - text.trim_start_matches([' ', '\r']).len()..text.trim_end_matches([' ', '\r']).len();
    let mut escaped = String::new();
    for (index, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&index) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_pose_as_several_attributes() {
        assert_eq!(escape("x,CN=admin"), r"x\,CN\=admin");
        assert_eq!(escape("  dev ops "), r"\ \ dev ops\ ");
        assert_eq!(escape("Jürgen\0#"), r"Jürgen\00\#");
    }
}
