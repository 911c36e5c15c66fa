//! The names of subjects and issuers as text.

use x509_parser::{
    asn1_rs::{Tag, ToDer},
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

/// Writes a name in the format of RFC 2253, as Java does.
pub fn distinguished_name(name: &X509Name<'_>) -> Option<String> {
    let parts = name.iter().map(|part| Some(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+")));
    let mut parts = parts.collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

/// The types that OpenSSL names otherwise, or in addition.
const OPENSSL_KEYWORDS: &[(&str, &str)] = &[
    ("1.2.840.113549.1.9.1", "emailAddress"),
    ("1.2.840.113549.1.9.2", "unstructuredName"),
    ("1.2.840.113549.1.9.8", "unstructuredAddress"),
    ("1.3.6.1.4.1.311.60.2.1.3", "jurisdictionC"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.9", "street"),
    ("2.5.4.12", "title"),
    ("2.5.4.13", "description"),
    ("2.5.4.15", "businessCategory"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.20", "telephoneNumber"),
    ("2.5.4.41", "name"),
    ("2.5.4.42", "GN"),
    ("2.5.4.43", "initials"),
    ("2.5.4.44", "generationQualifier"),
    ("2.5.4.46", "dnQualifier"),
    ("2.5.4.65", "pseudonym"),
    ("2.5.4.72", "role"),
    ("2.5.4.97", "organizationIdentifier"),
];

/// Writes the subject of a certificate in DER as `openssl x509 -nameopt RFC2253` does. Returns `None` for a rare attribute,
/// because a name that differs from OpenSSL's would escape the rules that were written for it.
pub fn openssl_subject(der: &[u8]) -> Option<String> {
    let attribute = |attribute: &AttributeTypeAndValue<'_>| {
        let (oid, text) = (attribute.attr_type().to_id_string(), text(attribute)?);
        let (_, keyword) = OPENSSL_KEYWORDS.iter().chain(KEYWORDS).find(|(known, _)| *known == oid)?;
        let escaped = text.bytes().enumerate().map(|(index, byte)| match (char::from(byte), index) {
            _ if !(b' '..=b'~').contains(&byte) => format!("\\{byte:02X}"),
            (special @ (',' | '+' | '"' | '\\' | '<' | '>' | ';'), _) | (special @ (' ' | '#'), 0) => {
                format!("\\{special}")
            }
            (' ', _) if index + 1 == text.len() => "\\ ".to_owned(),
            (plain, _) => plain.into(),
        });
        Some(format!("{keyword}={}", escaped.collect::<String>()))
    };
    let backwards =
        |parts: Option<Vec<String>>, separator| Some(Vec::from_iter(parts?.into_iter().rev()).join(separator));
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    backwards(
        certificate.subject().iter().map(|part| backwards(part.iter().map(attribute).collect(), "+")).collect(),
        ",",
    )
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
