//! Decrypts keys and PKCS12 contents with a password, within a limit on the work that a file can demand.

use cbc::cipher::{BlockCipher, BlockDecryptMut, InnerIvInit, KeyInit, block_padding::Pkcs7};
use der::{AnyRef, Decode, asn1::ObjectIdentifier};
use md5::{Digest, Md5};
use pkcs5::pbes2::{Kdf, PBES2_OID, Parameters};
use pkcs12::{
    PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC as SHA1_3DES, PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC as SHA1_RC2_128,
    PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC as SHA1_RC2_40,
    kdf::{Pkcs12KeyType, derive_key},
    pbe_params::Pkcs12PbeParams,
};
use sha1::Sha1;

use crate::Password;

/// The limit for all derivations from one password in one store. keytool uses 10,000 iterations for each.
const ITERATIONS_MAX: u64 = 3_000_000;
/// scrypt needs 128 bytes for each of its blocks, so this is 64 MiB. OpenSSL uses 16 MiB.
const SCRYPT_BLOCKS_MAX: u64 = 1 << 19;
const SALT_BYTES_MAX: usize = 1024;

/// The scheme with which a JKS file protects its keys.
const JKS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");
/// The scheme of a JCEKS file.
const JCEKS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.19.1");

/// Takes the key, the IV and the data.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Result<Vec<u8>, Failure>;

/// The reason why something was not decrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    WrongPassword,
    Unsupported,
    TooCostly,
    Damaged,
}

impl From<der::Error> for Failure {
    fn from(_: der::Error) -> Self {
        Self::Damaged
    }
}

/// A password, and the work that may still be spent on it.
pub(crate) struct Attempt<'a> {
    /// `None` is OpenSSL's absent password, from which PKCS12 derives other keys than from an empty one.
    password: Option<&'a str>,
    iterations_left: u64,
}

impl<'a> Attempt<'a> {
    /// Returns an attempt for each different password that is set, and then the two for no password.
    pub fn all(passwords: impl Iterator<Item = &'a Password>) -> Vec<Self> {
        let set = passwords.filter_map(|password| password.value.as_deref());
        let mut values: Vec<_> = set.chain([""]).map(Some).chain([None]).collect();
        values.dedup();
        values.into_iter().map(|password| Self { password, iterations_left: ITERATIONS_MAX }).collect()
    }

    pub fn has_password(&self) -> bool {
        !self.bytes().is_empty()
    }

    /// Counts the work of a derivation before it begins.
    pub fn spend(&mut self, iterations: impl TryInto<u64>, salt: &[u8]) -> Result<(), Failure> {
        let iterations = iterations.try_into().ok().filter(|count| *count > 0 && salt.len() <= SALT_BYTES_MAX);
        let left = self.iterations_left.checked_sub(iterations.ok_or(Failure::Damaged)?);
        left.map(|left| self.iterations_left = left).ok_or(Failure::TooCostly)
    }

    /// Returns the password as PKCS12 encodes it (RFC 7292, appendix B.1).
    pub fn utf16(&self) -> Vec<u8> {
        let units = self.password.into_iter().flat_map(|password| password.encode_utf16().chain([0]));
        units.flat_map(u16::to_be_bytes).collect()
    }

    /// Returns the password as JKS encodes it.
    pub fn java_chars(&self) -> Vec<u8> {
        self.password.unwrap_or_default().encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    fn bytes(&self) -> &[u8] {
        self.password.unwrap_or_default().as_bytes()
    }

    /// Decrypts with PBES2, or with one of the older schemes of PKCS12 and Java.
    pub fn decrypt(
        &mut self,
        scheme: ObjectIdentifier,
        parameters: Option<&der::Any>,
        data: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        if scheme == JKS {
            return self.jks(data);
        }
        let parameters = AnyRef::from(parameters.ok_or(Failure::Damaged)?);
        let key_len = match scheme {
            PBES2_OID => return self.pbes2(&parameters.try_into().map_err(|_| Failure::Unsupported)?, data),
            JCEKS => return self.jceks(&parameters.decode_as()?, data),
            SHA1_3DES => 24,
            SHA1_RC2_128 => 16,
            SHA1_RC2_40 => 5,
            _ => return Err(Failure::Unsupported),
        };
        let Pkcs12PbeParams { salt, iterations } = parameters.decode_as()?;
        self.spend(iterations, salt.as_bytes())?;
        let derive = |purpose, len| derive_key::<Sha1>(&self.utf16(), salt.as_bytes(), purpose, iterations, len);
        let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, key_len), derive(Pkcs12KeyType::Iv, 8));
        if scheme == SHA1_3DES { cbc::<des::TdesEde3>(&key, &iv, data) } else { cbc::<rc2::Rc2>(&key, &iv, data) }
    }

    /// The data are a salt, the key under a chain of SHA-1 digests, and a digest of the key.
    fn jks(&self, data: &[u8]) -> Result<Vec<u8>, Failure> {
        let (salt, rest) = data.split_first_chunk::<20>().ok_or(Failure::Damaged)?;
        let (encrypted, check) = rest.split_last_chunk::<20>().ok_or(Failure::Damaged)?;
        let digest = |bytes: &[u8]| Sha1::digest([&self.java_chars(), bytes].concat());
        let masks = std::iter::successors(Some(digest(salt)), |last| Some(digest(last))).flatten();
        let plain: Vec<u8> = encrypted.iter().zip(masks).map(|(byte, mask)| byte ^ mask).collect();
        if digest(&plain)[..] == *check { Ok(plain) } else { Err(Failure::WrongPassword) }
    }

    /// Each half of the salt yields half of the key and the IV for triple DES.
    fn jceks(
        &mut self,
        Pkcs12PbeParams { salt, iterations }: &Pkcs12PbeParams,
        data: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        let salt: [u8; 8] = salt.as_bytes().try_into().map_err(|_| Failure::Damaged)?;
        self.spend(*iterations, &salt)?;
        let digest = |bytes: &[u8]| Md5::new_with_prefix(bytes).chain_update(self.bytes()).finalize();
        let halves = salt.chunks(4).map(|half| (1..*iterations).fold(digest(half), |last, _| digest(&last)));
        let derived: Vec<u8> = halves.flatten().collect();
        cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data)
    }

    fn pbes2(&mut self, parameters: &Parameters<'_>, data: &[u8]) -> Result<Vec<u8>, Failure> {
        match &parameters.kdf {
            Kdf::Pbkdf2(kdf) => self.spend(kdf.iteration_count, kdf.salt)?,
            Kdf::Scrypt(kdf) => {
                let blocks =
                    kdf.cost_parameter.saturating_mul(u64::from(kdf.block_size) * u64::from(kdf.parallelization));
                self.spend(if blocks > SCRYPT_BLOCKS_MAX { u64::MAX } else { blocks }, kdf.salt)?;
            }
            _ => return Err(Failure::Unsupported),
        }
        match parameters.decrypt(self.bytes(), data) {
            Err(pkcs5::Error::DecryptFailed | pkcs5::Error::EncryptFailed) => Err(Failure::WrongPassword),
            result => result.map_err(|_| Failure::Unsupported).and_then(sequence),
        }
    }

    /// Decrypts a PEM section with the header `Proc-Type: 4,ENCRYPTED`.
    pub fn decrypt_legacy(&self, cipher: &str, iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Failure> {
        let (key_len, decrypt): (_, Decrypt) = match cipher {
            "AES-128-CBC" => (16, cbc::<aes::Aes128Dec>),
            "AES-192-CBC" => (24, cbc::<aes::Aes192Dec>),
            "AES-256-CBC" => (32, cbc::<aes::Aes256Dec>),
            "DES-EDE3-CBC" => (24, cbc::<des::TdesEde3>),
            _ => return Err(Failure::Unsupported),
        };
        let salt = iv.get(..8).filter(|_| !data.is_empty()).ok_or(Failure::Damaged)?;
        let first = Md5::digest([self.bytes(), salt].concat());
        let second = Md5::digest([&first, self.bytes(), salt].concat());
        decrypt(&[first, second].concat()[..key_len], iv, data)
    }
}

fn cbc<C: BlockCipher + BlockDecryptMut + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Failure> {
    let cipher = C::new_from_slice(key).and_then(|cipher| cbc::Decryptor::inner_iv_slice_init(cipher, iv));
    let plain = cipher.map_err(|_| Failure::Damaged)?.decrypt_padded_vec_mut::<Pkcs7>(data);
    plain.map_err(|_| Failure::WrongPassword).and_then(sequence)
}

/// One wrong password in 256 yields a valid padding, but hardly any yields a DER sequence.
fn sequence(plain: Vec<u8>) -> Result<Vec<u8>, Failure> {
    if Vec::<AnyRef<'_>>::from_der(&plain).is_ok() { Ok(plain) } else { Err(Failure::WrongPassword) }
}

/// Tries one password after the other, until one fits or another failure occurs.
pub(crate) fn try_each<T>(
    attempts: &mut [Attempt<'_>],
    mut open: impl FnMut(&mut Attempt<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut results = attempts.iter_mut().map(&mut open);
    results.find(|result| !matches!(result, Err(Failure::WrongPassword))).unwrap_or(Err(Failure::WrongPassword))
}

/// Describes a wrong or missing password. `meant` is the setting that belongs to `what`.
pub(crate) fn password_problem(what: &str, meant: Option<&Password>, all: &[Password]) -> String {
    let set: Vec<_> = all.iter().filter(|password| password.value.is_some()).map(|password| &*password.key).collect();
    let meant = meant.map_or("its password", |password| &password.key);
    match set.is_empty() {
        true => format!("{what} is protected by a password; set {meant}"),
        false => format!("the password in {} does not open {what}; check {meant}", set.join(" or ")),
    }
}
