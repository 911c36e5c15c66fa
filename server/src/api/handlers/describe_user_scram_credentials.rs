//! DescribeUserScramCredentials (KIP-554): nobody has any yet, and clients that look at all that is known of a user are told so.

use std::collections::BTreeMap;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::api::{context::RequestContext, error_code::NONE, reply::Handling, topic::text};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field("users", Kind::Array(&[field("name", Kind::String)])).nullable_since(0)],
};

/// Answers at once.
pub(in crate::api) fn handle(context: &RequestContext, request: DescribeUserScramCredentialsRequest) -> Handling {
    let mut times: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *times.entry(user.name).or_default() += 1;
    }
    let results = times.into_iter().map(|(user, times)| {
        let (error, message) = match times {
            1 => (ResponseError::ResourceNotFound, "The user has no SCRAM credentials."),
            _ => (ResponseError::DuplicateResource, "The request names the user twice."),
        };
        DescribeUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(error.code())
            .with_error_message(Some(text(message)))
    });
    let answer = DescribeUserScramCredentialsResponse::default().with_error_code(NONE).with_error_message(None);
    Handling::ready(&answer.with_results(results.collect()), context.version)
}
