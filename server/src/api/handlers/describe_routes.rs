//! DescribeRoutes, an API of Tidemark's own: lists the routes in this broker's metadata.

use tidemark_wire::{
    route::{DescribeRoutesRequest, DescribeRoutesResponse, DescribedRoute, RouteOffset, RouteOption, RouteTopic},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction},
    metadata::Route,
};

pub(in crate::api) static REQUEST: Shape = DescribeRoutesRequest::SHAPE;

/// A client sees its own routes, and those whose two topics it may describe.
pub(in crate::api) fn handle(context: &RequestContext, _: DescribeRoutesRequest) -> HandlerAction {
    let (broker, image) = (&context.broker, context.broker.controller.image());
    let is_visible = |route: &Route| {
        route.principal == context.connection.principal.as_str()
            || context.may_describe_topic(&route.source.0) && context.may_describe_topic(&route.target.0)
    };
    let routes = image.routes().iter().filter(|(_, route)| is_visible(route)).map(|(name, route)| {
        let (broker_id, report) = broker.report_of_route(&image, route);
        let topics = report.topics.into_iter().filter(|(name, _)| context.may_describe_topic(name));
        DescribedRoute {
            name: name.clone(),
            source: route.source.0.clone(),
            target: route.target.0.clone(),
            condition: route.condition.clone(),
            columns: route.columns.clone(),
            schemas_topic: route.schemas_topic.clone(),
            principal: route.principal.clone(),
            broker_id: broker_id.unwrap_or(-1),
            problem: report.problem,
            stopped: report.stopped,
            note: report.note,
            missed_offsets: report.missed_offsets,
            late_records: report.late_records as i64,
            records_without_room: report.records_without_room as i64,
            options: route.options.iter().cloned().map(|(name, text)| RouteOption { name, text }).collect(),
            positions: offsets(report.positions),
            topics: topics
                .map(|(name, positions)| RouteTopic { name: name.to_string(), positions: offsets(positions) })
                .collect(),
        }
    });
    HandlerAction::ready(&DescribeRoutesResponse { routes: routes.collect() }, context.version)
}

fn offsets(positions: Vec<i64>) -> Vec<RouteOffset> {
    positions.into_iter().map(|offset| RouteOffset { offset }).collect()
}
