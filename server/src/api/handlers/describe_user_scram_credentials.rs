//! DescribeUserScramCredentials (KIP-554): lists users' mechanisms and iteration counts, but never salts or keys.

use std::collections::BTreeMap;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field("users", Kind::Array(&[field("name", Kind::String)])).nullable_since(0)],
};

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeUserScramCredentialsRequest) -> HandlerAction {
    let image = context.broker.controller.image();
    // The administrator of a tenant sees itself and the tenant's users.
    let is_confined = context.is_administrator(&image) && !context.may_on_cluster(Operation::Describe);
    let sees = |user: &str| !is_confined || context.is_own_user(&image, user) || context.manages_user(&image, user);
    if !is_confined && let Err(denial) = context.authorize_cluster(Operation::Describe) {
        let result = DescribeUserScramCredentialsResult::default().with_error_code(denial.code());
        let results = vec![result; request.users.map_or(0, |users| users.len())];
        let response = DescribeUserScramCredentialsResponse::default()
            .with_error_code(denial.code())
            .with_error_message(denial_text(denial));
        return HandlerAction::ready(&response.with_results(results), context.version);
    }
    let mut times: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *times.entry(user.name).or_default() += 1;
    }
    if times.is_empty() {
        times.extend(image.user_entries().keys().filter(|user| sees(user)).map(|user| (text(user), 1)));
    }
    let results = times.into_iter().map(|(user, times)| {
        if let (1, Some(credentials)) = (times, image.user_entries().get(user.as_str()).filter(|_| sees(&user))) {
            let infos = credentials.iter().map(|(mechanism, credential)| {
                CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(credential.iterations as i32)
            });
            let result = DescribeUserScramCredentialsResult::default().with_user(user).with_error_message(None);
            return result.with_credential_infos(infos.collect());
        }
        let (error, message) = match times {
            1 => (ResponseError::ResourceNotFound, "The user has no SCRAM credentials."),
            _ => (ResponseError::DuplicateResource, "The request names the user twice."),
        };
        DescribeUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(error.code())
            .with_error_message(Some(text(message)))
    });
    let response = DescribeUserScramCredentialsResponse::default().with_error_code(NONE).with_error_message(None);
    HandlerAction::ready(&response.with_results(results.collect()), context.version)
}
