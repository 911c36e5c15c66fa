//! Turns the errors of a bucket into a cause and a next step.

use super::refusal::{Refusal, find, first_cause};
use crate::{
    ErrorKind, StoreError,
    error::{ARCHIVED, Action, BUSY},
};

const TOO_SHORT: &str = "it is shorter than expected";

/// Whose protocol a server speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Provider {
    Amazon,
    Google,
    Azure,
}

impl Provider {
    pub const ALL: [Self; 3] = [Self::Amazon, Self::Google, Self::Azure];

    pub fn scheme(self) -> &'static str {
        match self {
            Self::Amazon => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
        }
    }

    fn service(self) -> &'static str {
        match self {
            Self::Amazon => "S3",
            Self::Google => "Google Cloud Storage",
            Self::Azure => "Azure Blob Storage",
        }
    }

    fn permission(self, action: Action) -> &'static str {
        match (self, action) {
            (Self::Amazon, Action::Write) => "s3:PutObject, and the bucket's policy may also demand a setting for SSE",
            (Self::Amazon, Action::Read) => "s3:GetObject",
            (Self::Amazon, Action::List) => "s3:ListBucket",
            (Self::Amazon, Action::Delete) => "s3:DeleteObject",
            (Self::Google, Action::Write) => "storage.objects.create, and storage.objects.delete to replace an object",
            (Self::Google, Action::Read) => "storage.objects.get",
            (Self::Google, Action::List) => "storage.objects.list",
            (Self::Google, Action::Delete) => "storage.objects.delete",
            (Self::Azure, Action::Write) => "to write blobs",
            (Self::Azure, Action::Read) => "to read blobs",
            (Self::Azure, Action::List) => "to list blobs",
            (Self::Azure, Action::Delete) => "to delete blobs",
        }
    }
}

/// The settings that errors name.
#[derive(Debug)]
pub(super) struct Target {
    pub provider: Provider,
    pub bucket: String,
    pub region: Option<String>,
    pub endpoint: String,
    pub key_source: &'static str,
}

impl Target {
    pub fn explain(&self, action: Action, error: &object_store::Error) -> StoreError {
        if let Some(refusal) = find::<Refusal>(error) {
            let (kind, cause) = self.judge(action, refusal);
            return StoreError::new(kind, format!("{cause} ({refusal})"));
        }
        find(error).cloned().unwrap_or_else(|| {
            let service = self.provider.service();
            let cause = first_cause(error);
            // Azurite answers a range that begins at the object's end with a success, and `object_store` hides its error type.
            if cause.starts_with("Wanted range starting at") {
                return StoreError::new(ErrorKind::Missing, TOO_SHORT);
            }
            StoreError::refused(format!(
                "{} does not answer as {service} does ({cause}); check the endpoint",
                self.endpoint
            ))
        })
    }

    fn judge(&self, action: Action, refusal: &Refusal) -> (ErrorKind, String) {
        // S3 answers 409 while another conditional write of the same name is under way, which may still fail.
        let is_contested = refusal.status == 409 && self.provider != Provider::Azure;
        match (refusal.status.as_u16(), refusal.code()) {
            // Any web server answers 404, so only these codes prove that an object is missing.
            (404, "NoSuchKey" | "BlobNotFound") => (ErrorKind::Missing, "it does not exist".to_owned()),
            (416, _) => (ErrorKind::Missing, TOO_SHORT.to_owned()),
            (304 | 412, _) | (409, "BlobAlreadyExists") if action == Action::Write => {
                (ErrorKind::Exists, "it exists already".to_owned())
            }
            (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => (
                ErrorKind::Refused,
                format!("{ARCHIVED}; restore it, and remove the bucket's rule that archives objects"),
            ),
            _ if refusal.is_temporary() || is_contested => {
                (ErrorKind::Unavailable, format!("{} {BUSY}; try again later", self.endpoint))
            }
            _ => {
                (ErrorKind::Refused, self.wrong_region(refusal).unwrap_or_else(|| self.wrong_setting(action, refusal)))
            }
        }
    }

    fn wrong_region(&self, refusal: &Refusal) -> Option<String> {
        let region = self.region.as_ref()?;
        let other = refusal.region.as_ref().filter(|named| *named != region)?;
        let is_about_region = refusal.status.is_redirection() || refusal.code() == "AuthorizationHeaderMalformed";
        is_about_region
            .then(|| format!("the bucket is in the region {other} and not in {region}; set the region to {other}"))
    }

    fn wrong_setting(&self, action: Action, refusal: &Refusal) -> String {
        let Self { provider, bucket, region, endpoint, key_source } = self;
        let said = refusal.message.as_deref().unwrap_or("Access Denied");
        let mentions = |word| *provider == Provider::Amazon && said.to_lowercase().contains(word);
        match (refusal.status.as_u16(), refusal.code()) {
            (_, "NoSuchBucket") => format!("{endpoint} has no bucket `{bucket}`; create it, or correct the URL"),
            (_, "ContainerNotFound") => {
                format!("{endpoint} has no container `{bucket}`; create it, or correct the URL")
            }
            (_, "RequestTimeTooSkewed") => {
                let date = refusal.date.as_deref().unwrap_or("another time");
                format!("this machine's clock differs too much from the store's, which shows {date}; correct the clock")
            }
            (_, "InvalidAccessKeyId") => format!("{endpoint} does not know the key from {key_source}; check its id"),
            (_, "SignatureDoesNotMatch") => format!("the signature is wrong; check the secret key from {key_source}"),
            (_, "ExpiredToken" | "InvalidToken") => {
                format!("the session token from {key_source} is invalid or has expired; get a new one")
            }
            (413, _) | (_, "EntityTooLarge") => {
                format!("{endpoint} takes no object of this size; let it and any proxy before it accept 512 MiB")
            }
            _ if mentions("virtual host") || mentions("virtual-host") => {
                format!("the store says \"{said}\"; set the addressing to `virtual`")
            }
            (400 | 501, _) if mentions("checksum") => format!("the store says \"{said}\"; set the checksum to `none`"),
            (401 | 403, "AccessDenied") | (403, "AuthorizationPermissionMismatch" | "") => {
                let permission = provider.permission(action);
                format!("the store says \"{said}\"; the key from {key_source} needs the permission {permission}")
            }
            (401, _) | (403, "AuthenticationFailed" | "AuthorizationFailure") => format!(
                "{endpoint} does not accept the key from {key_source}; check that key, its expiry, this machine's clock and the store's firewall"
            ),
            _ => {
                let said = refusal.message.as_ref().map_or(String::new(), |message| format!(" with \"{message}\""));
                let region = region.as_ref().map_or(String::new(), |region| format!(", the region {region}"));
                format!("{endpoint} refuses the request{said}; check the endpoint{region} and the bucket")
            }
        }
    }
}
