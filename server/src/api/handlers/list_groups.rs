//! ListGroups (Kafka `ListGroupsRequest`; KIP-518 states, KIP-848 types): the groups that this broker coordinates.

use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse, list_groups_response};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
    },
    group::{ListFilter, ListedGroup},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("states_filter", Kind::List(&Kind::String)).since(4),
        field("types_filter", Kind::List(&Kind::String)).since(5),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ListGroupsRequest) -> HandlerAction {
    let filter = ListFilter {
        states: request.states_filter.iter().map(ToString::to_string).collect(),
        types: request.types_filter.iter().map(ToString::to_string).collect(),
    };
    let response = match context.broker.groups.list(&filter) {
        Ok(mut groups) => {
            if !context.may_on_cluster(Operation::Describe) {
                groups.retain(|group| context.may(Operation::Describe, ResourceType::Group, &group.group_id));
            }
            ListGroupsResponse::default().with_error_code(NONE).with_groups(groups.into_iter().map(listed).collect())
        }
        Err(error) => ListGroupsResponse::default().with_error_code(error.error_code()),
    };
    HandlerAction::ready(&response, context.version)
}

fn listed(group: ListedGroup) -> list_groups_response::ListedGroup {
    list_groups_response::ListedGroup::default()
        .with_group_id(GroupId(group.group_id.into()))
        .with_protocol_type(group.protocol_type.into())
        .with_group_state(group.state.into())
        .with_group_type(group.group_type.into())
}
