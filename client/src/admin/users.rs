//! Lists, sets and deletes the SCRAM credentials of users (KIP-554).

use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
    alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
};

use super::{Admin, admin::left_out, outcome, text};
use crate::{
    ClientError,
    error::Subject,
    retry::secure_random,
    wire::scram::{ITERATIONS, Mechanism},
};

/// The public part of a SCRAM credential.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScramCredentialInfo {
    /// The user name, without `User:`.
    pub user: String,
    /// The mechanism that the credential is for.
    pub mechanism: Mechanism,
    /// The iteration count of the key derivation.
    pub iterations: u32,
}

impl Admin {
    /// Returns the credentials of all users, sorted by user.
    ///
    /// # Errors
    /// The caller may not describe the cluster, or the request fails.
    pub async fn describe_scram_credentials(&self) -> Result<Vec<ScramCredentialInfo>, ClientError> {
        let response = self.query(&DescribeUserScramCredentialsRequest::default().with_users(None)).await?;
        let failed = |error| ClientError::kafka(Subject::Named("users".to_owned()), error);
        let mut credentials = Vec::new();
        for user in outcome(response.error_code, response.error_message, response.results).map_err(failed)? {
            for info in outcome(user.error_code, user.error_message, user.credential_infos).map_err(failed)? {
                credentials.extend(Mechanism::from_code(info.mechanism).map(|mechanism| ScramCredentialInfo {
                    user: user.user.to_string(),
                    mechanism,
                    iterations: info.iterations.unsigned_abs(),
                }));
            }
        }
        credentials.sort();
        Ok(credentials)
    }

    /// Creates or replaces a user's credential for one mechanism.
    ///
    /// The request contains the salted password, which is enough to log in, so send it over TLS only.
    ///
    /// # Errors
    /// `iterations` is outside 4096 to 16384, the caller may not alter the cluster, or the request fails.
    pub async fn set_scram_credential(
        &self,
        user: &str,
        mechanism: Mechanism,
        password: &str,
        iterations: u32,
    ) -> Result<(), ClientError> {
        if !ITERATIONS.contains(&iterations) {
            return Err(ClientError::Invalid(format!("SCRAM needs 4096 to 16384 iterations, not {iterations}")));
        }
        let salt = secure_random()?.to_vec();
        let salted = mechanism.salted_password(password.as_bytes(), &salt, iterations);
        self.set_salted_password(user, mechanism, (salt, iterations), salted).await
    }

    /// Like [`Self::set_scram_credential`], for a caller that does not have the password itself.
    #[doc(hidden)]
    pub async fn set_salted_password(
        &self,
        user: &str,
        mechanism: Mechanism,
        (salt, iterations): (Vec<u8>, u32),
        salted: Vec<u8>,
    ) -> Result<(), ClientError> {
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism.code())
            .with_iterations(iterations.cast_signed())
            .with_salted_password(salted.into())
            .with_salt(salt.into());
        self.alter_credential(user, AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion])).await
    }

    /// Deletes a user's credential for one mechanism. The connections of a user end with its last one.
    ///
    /// # Errors
    /// There is no such credential, the caller may not alter the cluster, or the request fails.
    pub async fn delete_scram_credential(&self, user: &str, mechanism: Mechanism) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(mechanism.code());
        self.alter_credential(user, AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])).await
    }

    async fn alter_credential(&self, user: &str, request: AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        let result = self.command(|_| request.clone()).await?.results.pop().ok_or_else(left_out);
        result
            .and_then(|result| outcome(result.error_code, result.error_message, ()))
            .map_err(|error| ClientError::kafka(Subject::Named(format!("user {user}")), error))
    }
}
