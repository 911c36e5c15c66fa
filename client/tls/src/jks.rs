//! Reads Java's own formats, JKS and JCEKS. `encryption` decrypts their keys.

use sha1::{Digest, Sha1};
use tidemark_record::FieldReader;

use crate::{
    Password,
    encryption::{Attempt, password_problem},
    format::Entries,
    private_key::StoredKey,
};

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
/// The format puts these bytes between the password and the content when it computes the digest.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

/// As in Java, a store without a password is read unchecked, because only its keys are encrypted.
pub(crate) fn read(bytes: &[u8], passwords: &[Password]) -> Result<Entries, String> {
    const DAMAGED: &str = "the JKS file is incomplete or damaged, or it is a JCEKS file with a secret key; copy the needed entries with \
                           `keytool -importkeystore -srckeystore FILE -destkeystore store.p12`";
    let (content, digest) = bytes.split_last_chunk::<20>().ok_or(DAMAGED)?;
    let entries = entries(&mut FieldReader::new(content)).ok_or(DAMAGED)?;
    let fits =
        |attempt: &Attempt<'_>| Sha1::digest([&attempt.java_chars(), DIGEST_SALT, content].concat())[..] == *digest;
    if passwords.first().is_some_and(|own| own.value.is_some()) && !Attempt::all(passwords.iter()).iter().any(fits) {
        return Err(password_problem("the JKS file", passwords.first(), passwords));
    }
    Ok(entries)
}

fn entries(fields: &mut FieldReader<'_>) -> Option<Entries> {
    let (_magic, version, count): (u32, u32, u32) = (fields.be()?, fields.be()?, fields.be()?);
    let skip_text =
        |fields: &mut FieldReader<'_>| fields.be::<u16>().and_then(|len| fields.bytes(len.into())).map(drop);
    let der = |fields: &mut FieldReader<'_>| {
        fields.be::<u32>().and_then(|len| fields.bytes(len as usize)).map(<[u8]>::to_vec)
    };
    let mut entries = Entries::default();
    for _ in 0..count {
        let (kind, _alias, _created_ms): (u32, (), i64) = (fields.be()?, skip_text(fields)?, fields.be()?);
        let chain_len: u32 = match kind {
            PRIVATE_KEY => {
                entries.keys.push(StoredKey::Pkcs8(der(fields)?));
                fields.be()?
            }
            TRUSTED_CERTIFICATE => 1,
            _ => return None,
        };
        for place in 0..chain_len {
            // Version 2 names the type of each certificate.
            if version >= 2 {
                skip_text(fields)?;
            }
            let list = if place == 0 { &mut entries.certificates } else { &mut entries.chain_only };
            list.push(der(fields)?.into());
        }
    }
    fields.rest().is_empty().then_some(entries)
}
