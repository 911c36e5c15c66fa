//! Turns the errors of a server into a cause and a next step.

use std::error::Error;

use bytes::Bytes;
use hyper::{Response, StatusCode};

use crate::{ErrorKind, StoreError, error::Action};

/// A response with the status of an error. Its whole body is not kept, because it can repeat a session token.
#[derive(Debug, thiserror::Error)]
#[error("{} {}", status.as_u16(), code.as_deref().or(status.canonical_reason()).unwrap_or_default())]
pub(super) struct Refusal {
    status: StatusCode,
    code: Option<String>,
    message: Option<String>,
    region: Option<String>,
    date: Option<String>,
}

impl Refusal {
    pub fn of(response: &Response<Bytes>) -> Self {
        let body = String::from_utf8_lossy(response.body());
        let printable = |text: &str| text.chars().filter(|one| !one.is_control()).take(200).collect::<String>();
        let element = |name| Some(printable(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0));
        let header = |name| response.headers().get(name)?.to_str().ok().map(printable);
        Self {
            status: response.status(),
            code: element("Code"),
            message: element("Message"),
            region: header("x-amz-bucket-region").or_else(|| element("Region")),
            date: header("date"),
        }
    }

    /// S3 answers 409 while another conditional write of the same name is under way, which may still fail.
    fn is_temporary(&self) -> bool {
        let damaged_on_the_way = ["RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch"];
        matches!(self.status.as_u16(), 408 | 409 | 429 | 500 | 502..)
            || self.code.as_deref().is_some_and(|code| damaged_on_the_way.contains(&code))
    }
}

/// The settings that errors name.
#[derive(Debug)]
pub(super) struct Target {
    pub bucket: String,
    pub region: String,
    pub endpoint: String,
    pub key_source: &'static str,
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &(dyn Error + 'static)), |error| (*error).source())
}

fn find<T: Error + 'static>(error: &object_store::Error) -> Option<&T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

fn first_cause(error: &object_store::Error) -> String {
    causes(error).last().map(ToString::to_string).unwrap_or_default()
}

impl Target {
    pub fn explain(&self, action: Action, error: &object_store::Error) -> StoreError {
        if let Some(refusal) = find::<Refusal>(error) {
            let (kind, cause) = self.judge(action, refusal);
            return StoreError::new(kind, format!("{cause} ({refusal})"));
        }
        find(error).cloned().unwrap_or_else(|| {
            let (endpoint, cause) = (&self.endpoint, first_cause(error));
            StoreError::refused(format!("{endpoint} does not answer as S3 does ({cause}); check the endpoint"))
        })
    }

    /// Explains why the source of the keys has given none.
    pub fn explain_keys(&self, error: &object_store::Error) -> StoreError {
        let message = format!("there are no keys from {}: {}", self.key_source, first_cause(error));
        match find::<StoreError>(error) {
            Some(error) => StoreError::new(error.kind, message),
            None if find(error).is_some_and(Refusal::is_temporary) => {
                StoreError::unavailable(message + "; try again later")
            }
            None => StoreError::refused(message + "; check the role and its token"),
        }
    }

    fn judge(&self, action: Action, refusal: &Refusal) -> (ErrorKind, String) {
        let Self { bucket, region, endpoint, key_source } = self;
        let other_region = refusal.region.as_deref().filter(|named| named != region);
        let cause = match (refusal.status.as_u16(), refusal.code.as_deref().unwrap_or_default(), other_region) {
            // Any web server answers 404, so only this code proves that an object is missing.
            (404, "NoSuchKey", _) => return (ErrorKind::Missing, "it does not exist".to_owned()),
            (416, ..) => return (ErrorKind::Missing, "it is shorter than expected".to_owned()),
            (304 | 412, ..) if action == Action::Write => return (ErrorKind::Exists, "it exists already".to_owned()),
            _ if refusal.is_temporary() => {
                return (ErrorKind::Unavailable, format!("{endpoint} cannot serve the request now; try again later"));
            }
            (_, "NoSuchBucket", _) => format!("{endpoint} has no bucket `{bucket}`; create it, or correct the URL"),
            (_, "RequestTimeTooSkewed", _) => {
                let date = refusal.date.as_deref().unwrap_or("another time");
                format!("this machine's clock differs too much from the store's, which shows {date}; correct the clock")
            }
            (_, "InvalidObjectState", _) => {
                "the object is archived; restore it, and remove the bucket's rule that archives objects".to_owned()
            }
            (_, "InvalidAccessKeyId", _) => format!("{endpoint} does not know the key from {key_source}; check its id"),
            (_, "SignatureDoesNotMatch", _) => {
                format!("the signature is wrong; check the secret key from {key_source}")
            }
            (_, "ExpiredToken" | "InvalidToken", _) => {
                format!("the session token from {key_source} is invalid or has expired; get a new one")
            }
            (300..=399, _, Some(other)) | (_, "AuthorizationHeaderMalformed", Some(other)) => {
                format!("the bucket is in the region {other} and not in {region}; set the region to {other}")
            }
            (401 | 403, "AccessDenied" | "", _) => {
                let permission = match action {
                    Action::Write => "s3:PutObject",
                    Action::Read => "s3:GetObject",
                    Action::List => "s3:ListBucket",
                    Action::Delete => "s3:DeleteObject",
                };
                let said = refusal.message.as_deref().unwrap_or("Access Denied");
                format!("the store says \"{said}\"; the key from {key_source} needs the permission {permission}")
            }
            _ => {
                let said = refusal.message.as_ref().map_or(String::new(), |message| format!(" with \"{message}\""));
                format!("{endpoint} refuses the request{said}; check the endpoint, the bucket and the region {region}")
            }
        };
        (ErrorKind::Refused, cause)
    }
}
