//! DescribeCluster: lists the brokers, and names one that accepts administrative requests.

use kafka_protocol::{
    error::ResponseError,
    messages::{DescribeClusterRequest, DescribeClusterResponse, describe_cluster_response::DescribeClusterBroker},
};
use tidemark_wire::{
    append, mirror,
    shape::{Kind, Shape, field},
};

use crate::api::{
    access::OPERATIONS_NOT_REQUESTED,
    context::RequestContext,
    error_code::NONE,
    reply::HandlerAction,
    topic::{Endpoint, controller_id, endpoint, text},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("include_cluster_authorized_operations", Kind::Bool),
        field("endpoint_type", Kind::Int8).since(1),
        field("include_fenced_brokers", Kind::Bool).since(2),
    ],
};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeClusterRequest) -> HandlerAction {
    let wants_mirrors = request.unknown_tagged_fields.contains_key(&mirror::TAG);
    let DescribeClusterRequest { include_cluster_authorized_operations, endpoint_type, include_fenced_brokers, .. } =
        request;
    let refused = match endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ResponseError::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
                .to_owned(),
        )),
        other => Some((ResponseError::UnsupportedEndpointType, format!("Unsupported endpoint type {other}"))),
    };
    if let Some((error, message)) = refused {
        let response =
            DescribeClusterResponse::default().with_error_code(error.code()).with_error_message(Some(message.into()));
        return HandlerAction::ready(&response, context.version);
    }
    let image = context.broker.controller.image();
    let listed = image.brokers().filter(|broker| include_fenced_brokers || !broker.fenced);
    let brokers = listed.filter_map(|broker| {
        let Endpoint { id, host, port, rack } = endpoint(context, broker)?;
        let listed = DescribeClusterBroker::default().with_broker_id(id).with_host(host).with_port(port);
        Some(listed.with_rack(rack).with_is_fenced(broker.fenced))
    });
    let operations = match include_cluster_authorized_operations {
        true => context.authorized_cluster_operations(),
        false => OPERATIONS_NOT_REQUESTED,
    };
    let response = DescribeClusterResponse::default()
        .with_error_code(NONE)
        .with_error_message(None)
        .with_endpoint_type(BROKERS)
        .with_cluster_id(text(image.cluster_id()))
        .with_controller_id(controller_id(context, &image))
        .with_brokers(brokers.collect())
        .with_cluster_authorized_operations(operations);
    let response = match wants_mirrors {
        true => response.with_unknown_tagged_field(
            mirror::TAG,
            mirror::encode(
                &[
                    &mirror::VERSIONS[..],
                    &append::VERSIONS,
                    &tidemark_wire::broker::VERSIONS,
                    &tidemark_wire::copy_history::VERSIONS,
                    &tidemark_wire::retries::VERSIONS,
                    &tidemark_wire::route::VERSIONS,
                    &tidemark_wire::edge::VERSIONS,
                    &tidemark_wire::devices::VERSIONS,
                    &tidemark_wire::mqtt::VERSIONS,
                    &tidemark_wire::backup::VERSIONS,
                    &tidemark_wire::queue::VERSIONS,
                    &tidemark_wire::queue_links::VERSIONS,
                    &tidemark_wire::queue_admin::VERSIONS,
                    &tidemark_wire::health::VERSIONS,
                    &tidemark_wire::tiering::VERSIONS,
                    &tidemark_wire::undo::VERSIONS,
                    &tidemark_messages::store_upkeep::VERSIONS,
                    &tidemark_messages::repair::VERSIONS,
                    &tidemark_messages::access::VERSIONS,
                    &tidemark_messages::table::VERSIONS,
                    &tidemark_messages::totals::VERSIONS,
                    &tidemark_wire::continuation::VERSIONS,
                    &tidemark_wire::progress::VERSIONS,
                ]
                .concat(),
            )
            .into(),
        ),
        false => response,
    };
    HandlerAction::ready(&response, context.version)
}
