//! Logins with a JSON Web Token that the device has signed itself.

use tidemark_tls::{Jwt, TokenKey};

use super::attempt::wrong;
use crate::{
    devices::Devices,
    error::{Cause, Result},
    registry::Proof,
    schema::{bytes, text},
};

const AUDIENCE: &str = "hono-adapter";
const SKEW_MS: i64 = 600_000;
const VALIDITY_MAX_MS: i64 = 86_400_000;
const TOKEN_BYTES_MAX: usize = 8192;

impl Devices {
    pub(super) fn check_token(&self, token: &str, client_id: &str, claimed: &mut String) -> Result<Proof> {
        let parsed = Jwt::parse(token, TOKEN_BYTES_MAX)
            .ok_or_else(|| Cause::Invalid.because("the token is not a well-formed JSON Web Token"))?;
        let Jwt { header, claims, signed, signature } = &parsed;
        let (tenant, auth_id) = match &client_id.rsplitn(4, '/').collect::<Vec<_>>()[..] {
            _ if parsed.is_for(AUDIENCE) => (text(&claims["tid"]), text(&claims["sub"])),
            [auth_id, _, tenant, ..] => (*tenant, *auth_id),
            _ => return Err(wrong("the token needs the claims tid and sub, and the audience hono-adapter")),
        };
        *claimed = format!("{auth_id}@{tenant}");
        let [issued_ms, expires_ms, starts_ms] = ["iat", "exp", "nbf"].map(|name| parsed.time_ms(name));
        let ((issued_ms, expires_ms), now_ms) = (
            issued_ms.zip(expires_ms).ok_or_else(|| wrong("the token needs the claims iat and exp"))?,
            self.cluster.now_ms(),
        );
        for (holds, problem) in [
            (
                text(&header["typ"]).eq_ignore_ascii_case("JWT") && header["crit"].is_null(),
                "the token's header needs the typ JWT, and no crit",
            ),
            (issued_ms.max(starts_ms.unwrap_or(0)) <= now_ms + SKEW_MS, "the token begins more than 10 minutes ahead"),
            (
                (1..=VALIDITY_MAX_MS).contains(&expires_ms.saturating_sub(issued_ms)),
                "the token's exp is not within 24 hours after its iat",
            ),
            (now_ms < expires_ms, "the token has expired"),
        ] {
            Cause::Unauthorized.unless(holds, problem)?;
        }
        for (proof, secret) in self.secrets(self.registry.tenant(tenant), "rpk", auth_id)? {
            let key = &secret["key"];
            let verifies = || {
                bytes(key)
                    .and_then(|key| TokenKey::from_der(&key))
                    .is_some_and(|key| key.verifies(text(&header["alg"]), signed, signature))
            };
            if self.passwords.recalls(text(key), token) == Some(true) || verifies() {
                self.passwords.remember(text(key), token);
                return Ok(Proof { expires_ms, ..proof });
            }
        }
        Err(wrong("the token has an invalid signature or an unsupported algorithm"))
    }
}
