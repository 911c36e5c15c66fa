//! AlterUserScramCredentials (KIP-554): sets and deletes users' credentials.

use std::collections::{BTreeMap, btree_map::Entry};

use kafka_protocol::{
    error::ResponseError::{self, DuplicateResource, PolicyViolation, ResourceNotFound, UnacceptableCredential},
    messages::{
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
        alter_user_scram_credentials_request::ScramCredentialUpsertion,
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
    },
    protocol::StrBytes,
};
use tidemark_wire::{
    scram::{Credential, ITERATIONS, Mechanism},
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        context::RequestContext,
        propagation,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
    },
    controller::CredentialChange,
    metadata::{Image, Operation},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("deletions", Kind::Array(&[field("name", Kind::String), field("mechanism", Kind::Int8)])),
        field(
            "upsertions",
            Kind::Array(&[
                field("name", Kind::String),
                field("mechanism", Kind::Int8),
                field("iterations", Kind::Int32),
                field("salt", Kind::Bytes),
                field("salted_password", Kind::Bytes),
            ]),
        ),
    ],
};

/// The longest user name and the longest salt.
const FIELD_BYTES_MAX: usize = 1024;

/// Each user's change, or the reason why it failed.
type Changes = BTreeMap<StrBytes, Result<CredentialChange, ResourceError>>;

pub(in crate::api) fn handle(context: &RequestContext, request: AlterUserScramCredentialsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let mut changes = parse(&context.broker.controller.image(), &request);
        let outcome = alter(&context, &mut changes).await;
        let results = changes.into_iter().map(|(user, change)| {
            let (code, message) = code_and_message(&outcome.clone().and(change));
            AlterUserScramCredentialsResult::default().with_user(user).with_error_code(code).with_error_message(message)
        });
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    })
}

/// Without Alter on the cluster, a client may set its own password, and manage the users of a tenant that it administers.
fn authorize(context: &RequestContext, changes: &Changes) -> Result<(), ResourceError> {
    let image = context.broker.controller.image();
    let is_own = |(user, change): (&StrBytes, &Result<CredentialChange, _>)| {
        let deletes = change.as_ref().is_ok_and(|change| change.credential.is_none());
        context.manages_user(&image, user) || (context.is_own_user(&image, user) && !deletes)
    };
    if !changes.is_empty() && changes.iter().all(is_own) {
        // The role belongs to the name, so the next user with that name would have it.
        let deleted = changes.values().flatten().filter(|change| change.credential.is_none());
        let Some((user, tenant)) =
            deleted.filter_map(|one| Some((&one.user, image.tenants().administered_by(&one.user).next()?))).next()
        else {
            return Ok(());
        };
        let why = format!(
            "{user} is an administrator. Run `tidemark tenant set {} --remove-administrator {user}` first.",
            tenant.name
        );
        return context.authorize_cluster(Operation::Alter).map_err(|_| ResourceError::new(PolicyViolation, why));
    }
    context.authorize_cluster(Operation::Alter).map_err(|_| context.foreign_user(&image))
}

/// Commits the valid changes. The returned error applies to all users.
async fn alter(context: &RequestContext, changes: &mut Changes) -> Result<(), ResourceError> {
    authorize(context, changes)?;
    let valid: Vec<_> = changes.values().flatten().cloned().collect();
    // The salted password is enough to log in, so one that crossed the network in plain text must not become valid.
    let is_private = context.connection.is_encrypted || context.connection.peer.to_canonical().is_loopback();
    if !is_private && valid.iter().any(|change| change.credential.is_some()) {
        let message = "Passwords can only be set over TLS or loopback. Connect to an SSL or SASL_SSL listener.";
        return Err(ResourceError::new(PolicyViolation, message));
    }
    propagation::check_upgraded(&context.broker).await?;
    let mut applied = context.broker.controller.alter_credentials(valid).await?.into_iter();
    for result in changes.values_mut() {
        let Ok(CredentialChange { user, mechanism, credential }) = result else { continue };
        if applied.next() == Some(true) {
            let event = if credential.is_some() { "credential set" } else { "credential deleted" };
            context.audit(event, format_args!("{} of User:{user}", mechanism.name()));
        } else {
            *result = Err(not_found(*mechanism));
        }
    }
    propagation::await_all_brokers(&context.broker).await;
    Ok(())
}

/// As in Kafka, a request may name each user once, even for different mechanisms. A user's first error is reported.
fn parse(image: &Image, request: &AlterUserScramCredentialsRequest) -> Changes {
    let deletions = request.deletions.iter().map(|entry| (&entry.name, deletion(image, &entry.name, entry.mechanism)));
    let upsertions = request.upsertions.iter().map(|entry| (&entry.name, upsertion(entry)));
    let mut changes = Changes::new();
    for (user, change) in deletions.chain(upsertions) {
        match changes.entry(user.clone()) {
            Entry::Vacant(entry) => {
                entry.insert(change);
            }
            Entry::Occupied(entry) if entry.get().is_ok() => {
                *entry.into_mut() = Err(ResourceError::new(DuplicateResource, "The request names the user twice."));
            }
            Entry::Occupied(_) => {}
        }
    }
    changes
}

fn deletion(image: &Image, user: &str, mechanism: i8) -> Result<CredentialChange, ResourceError> {
    let change = target(user, mechanism)?;
    image.scram_credential(user, change.mechanism).ok_or_else(|| not_found(change.mechanism))?;
    Ok(change)
}

fn not_found(mechanism: Mechanism) -> ResourceError {
    ResourceError::new(ResourceNotFound, format!("The user has no {} credential.", mechanism.name()))
}

/// Validates the user name and the mechanism.
fn target(user: &str, mechanism: i8) -> Result<CredentialChange, ResourceError> {
    check_len("user name", user.len())?;
    let mechanism = Mechanism::from_code(mechanism).ok_or_else(|| {
        ResourceError::new(
            ResponseError::UnsupportedSaslMechanism,
            "The mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512.",
        )
    })?;
    Ok(CredentialChange { user: user.to_owned(), mechanism, credential: None })
}

fn upsertion(entry: &ScramCredentialUpsertion) -> Result<CredentialChange, ResourceError> {
    let change = target(&entry.name, entry.mechanism)?;
    let Some(iterations) = u32::try_from(entry.iterations).ok().filter(|count| ITERATIONS.contains(count)) else {
        let message = format!("The iteration count must be from {} to {}.", ITERATIONS.start(), ITERATIONS.end());
        return Err(ResourceError::new(UnacceptableCredential, message));
    };
    check_len("salt", entry.salt.len())?;
    let credential =
        Credential::from_salted_password(change.mechanism, &entry.salted_password, &entry.salt, iterations);
    Ok(CredentialChange { credential: Some(credential), ..change })
}

fn check_len(field: &str, len: usize) -> Result<(), ResourceError> {
    match len {
        1..=FIELD_BYTES_MAX => Ok(()),
        _ => Err(ResourceError::new(
            UnacceptableCredential,
            format!("The {field} must have 1 to {FIELD_BYTES_MAX} bytes."),
        )),
    }
}
