//! A public key that verifies the signatures of JSON Web Tokens.

use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use x509_parser::{asn1_rs::FromDer, public_key::PublicKey, x509::SubjectPublicKeyInfo};

/// An RSA, P-256, P-384 or Ed25519 key.
#[derive(Debug, Clone)]
pub struct TokenKey(Kind);

#[derive(Debug, Clone)]
enum Kind {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A point on a curve, with the name of the one algorithm that fits the curve.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
}

impl TokenKey {
    /// Creates an RSA key. The integers may have a sign byte, which ring would reject.
    pub fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        let [n, e] = [modulus, exponent].map(|bytes| bytes.iter().copied().skip_while(|byte| *byte == 0).collect());
        Self(Kind::Rsa(RsaPublicKeyComponents { n, e }))
    }

    /// Creates a key from an uncompressed point, if the curve is supported.
    pub fn on_curve(curve: &str, point: Vec<u8>) -> Option<Self> {
        let (name, algorithm): (_, &'static dyn VerificationAlgorithm) = match curve {
            "P-256" => ("ES256", &signature::ECDSA_P256_SHA256_FIXED),
            "P-384" => ("ES384", &signature::ECDSA_P384_SHA384_FIXED),
            "Ed25519" => ("EdDSA", &signature::ED25519),
            _ => return None,
        };
        Some(Self(Kind::Curve(name, UnparsedPublicKey::new(algorithm, point))))
    }

    /// Reads a SubjectPublicKeyInfo. An RSA key needs 2,048 bits.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let ([], info) = SubjectPublicKeyInfo::from_der(der).ok()? else { return None };
        if let Ok(PublicKey::RSA(key)) = info.parsed() {
            return (key.modulus.len() >= 256).then(|| Self::rsa(key.modulus, key.exponent));
        }
        let curve =
            match info.algorithm.parameters.as_ref().map_or(info.algorithm.algorithm.as_bytes(), |curve| curve.data) {
                [0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7] => "P-256",
                [0x2b, 0x81, 4, 0, 0x22] => "P-384",
                [0x2b, 0x65, 0x70] => "Ed25519",
                _ => return None,
            };
        Self::on_curve(curve, info.subject_public_key.data.to_vec())
    }

    /// Returns Java's name for the type of the key.
    pub fn algorithm(&self) -> &'static str {
        match self.0 {
            Kind::Rsa(_) => "RSA",
            Kind::Curve("EdDSA", _) => "EdDSA",
            Kind::Curve(..) => "EC",
        }
    }

    /// A token's header can only choose among the algorithms that fit the key, so `none` and HMAC never verify.
    pub fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match &self.0 {
            Kind::Curve(name, key) => *name == algorithm && key.verify(message, signature).is_ok(),
            Kind::Rsa(key) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                key.verify(parameters, message, signature).is_ok()
            }
        }
    }
}
