//! DescribeRoutes, an API of Tidemark's own: lists the routes in this broker's metadata.

use tidemark_wire::{
    route::{DescribeRoutesRequest, DescribeRoutesResponse, DescribedRoute, RouteOffset},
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
        let place = broker.broker_of_route(&image, route);
        let reporter = broker.routes.0.lock().get(&route.state.0).filter(|_| place.is_ok()).cloned();
        let report = reporter.map(|reporter| reporter()).unwrap_or_default();
        DescribedRoute {
            name: name.clone(),
            source: route.source.0.clone(),
            target: route.target.0.clone(),
            condition: route.condition.clone(),
            columns: route.columns.clone(),
            schemas_topic: route.schemas_topic.clone(),
            principal: route.principal.clone(),
            broker_id: place.clone().ok().flatten().unwrap_or(-1),
            problem: report
                .problem
                .or_else(|| (place == Ok(None)).then(|| format!("topic {} has no leader", route.state.0))),
            stopped: place.err().or(report.stopped),
            note: report.note,
            missed_offsets: report.missed_offsets,
            positions: report.positions.into_iter().map(|offset| RouteOffset { offset }).collect(),
        }
    });
    HandlerAction::ready(&DescribeRoutesResponse { routes: routes.collect() }, context.version)
}
