//! Reads a PKCS12 file, as keytool and OpenSSL write it. `private_key` decrypts its keys.

use cms::encrypted_data::EncryptedData;
use der::{
    Decode, Encode,
    asn1::{AnyRef, ObjectIdentifier, OctetStringRef},
};
use hmac::{
    Mac, SimpleHmac,
    digest::{Digest, FixedOutputReset, core_api::BlockSizeUser},
};
use pkcs12::{
    PKCS_12_CERT_BAG_OID, PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID,
    authenticated_safe::AuthenticatedSafe,
    cert_type::CertBag,
    kdf::{Pkcs12KeyType, derive_key},
    mac_data::MacData,
    pfx::Pfx,
    safe_bag::{SafeBag, SafeContents},
};

use crate::{
    Password,
    encryption::{Attempt, Failure, password_problem, try_each},
    format::Entries,
    private_key::StoredKey,
};

pub(crate) const UNSUPPORTED: &str = "the PKCS12 file has an encoding or an algorithm that is not supported; convert \
                                      it with `openssl pkcs12 -legacy -in FILE -out store.pem`";

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.6");
/// Marks the certificate of a key.
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// Marks a certificate that `keytool -importcert` has added.
const TRUSTED_BY_JAVA: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");

pub(crate) fn read(bytes: &[u8], passwords: &[Password]) -> Result<Entries, String> {
    let pfx = Pfx::from_der(bytes).map_err(|_| UNSUPPORTED)?;
    try_each(&mut Attempt::all(passwords.iter()), |attempt| entries(&bags(&pfx, attempt)?)).map_err(|failure| {
        match failure {
            Failure::WrongPassword => password_problem("the PKCS12 file", passwords.first(), passwords),
            Failure::TooCostly => "the PKCS12 file asks for more than 3,000,000 iterations; convert it with `openssl \
                                   pkcs12 -in FILE -out store.pem`"
                .to_owned(),
            Failure::Unsupported => UNSUPPORTED.to_owned(),
            Failure::Damaged => "the PKCS12 file is damaged; copy it again".to_owned(),
        }
    })
}

fn bags(pfx: &Pfx, attempt: &mut Attempt<'_>) -> Result<Vec<SafeBag>, Failure> {
    if pfx.auth_safe.content_type != DATA {
        return Err(Failure::Unsupported);
    }
    let content = pfx.auth_safe.content.decode_as::<OctetStringRef<'_>>()?.as_bytes();
    if let Some(mac) = &pfx.mac_data {
        attempt.spend(mac.iterations, mac.mac_salt.as_bytes())?;
        let verify = match mac.mac.algorithm.oid.to_string().as_str() {
            "1.3.14.3.2.26" => verify::<sha1::Sha1>,
            "2.16.840.1.101.3.4.2.1" => verify::<sha2::Sha256>,
            "2.16.840.1.101.3.4.2.2" => verify::<sha2::Sha384>,
            "2.16.840.1.101.3.4.2.3" => verify::<sha2::Sha512>,
            _ => return Err(Failure::Unsupported),
        };
        verify(mac, &attempt.utf16(), content)?;
    }
    let mut bags = Vec::new();
    for safe in AuthenticatedSafe::from_der(content)? {
        let plain = match safe.content_type {
            DATA => safe.content.value().to_vec(),
            ENCRYPTED_DATA => {
                let encrypted = EncryptedData::from_der(&safe.content.to_der()?)?.enc_content_info;
                let (scheme, data) = (encrypted.content_enc_alg, encrypted.encrypted_content);
                attempt.decrypt(scheme.oid, scheme.parameters.as_ref(), data.ok_or(Failure::Damaged)?.as_bytes())?
            }
            _ => return Err(Failure::Unsupported),
        };
        bags.extend(SafeContents::from_der(&plain)?);
    }
    Ok(bags)
}

fn verify<D>(mac: &MacData, password: &[u8], content: &[u8]) -> Result<(), Failure>
where
    D: Digest + FixedOutputReset + BlockSizeUser,
{
    let (salt, len) = (mac.mac_salt.as_bytes(), <D as Digest>::output_size());
    let key = derive_key::<D>(password, salt, Pkcs12KeyType::Mac, mac.iterations, len);
    let hmac = SimpleHmac::<D>::new_from_slice(&key).map_err(|_| Failure::Damaged)?;
    hmac.chain_update(content).verify_slice(mac.mac.digest.as_bytes()).map_err(|_| Failure::WrongPassword)
}

fn entries(bags: &[SafeBag]) -> Result<Entries, Failure> {
    let has_key = bags.iter().any(|bag| [PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID].contains(&bag.bag_id));
    let mut entries = Entries::default();
    for bag in bags {
        let value = AnyRef::from_der(&bag.bag_value)?.value();
        match bag.bag_id {
            PKCS_12_KEY_BAG_OID => entries.keys.push(StoredKey::Plain(value.to_vec())),
            PKCS_12_PKCS8_KEY_BAG_OID => entries.keys.push(StoredKey::Pkcs8(value.to_vec())),
            PKCS_12_CERT_BAG_OID => {
                let mut attributes = bag.bag_attributes.iter().flat_map(|attributes| attributes.iter());
                let is_entry = attributes.any(|attribute| [LOCAL_KEY_ID, TRUSTED_BY_JAVA].contains(&attribute.oid));
                let list = if is_entry || !has_key { &mut entries.certificates } else { &mut entries.chain_only };
                list.push(CertBag::from_der(value)?.cert_value.into_bytes().into());
            }
            _ => {}
        }
    }
    Ok(entries)
}
