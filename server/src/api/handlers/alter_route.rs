//! AlterRoute, an API of Tidemark's own: adds or removes a route. The controller handles it.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    route::{ADD, AlterRouteRequest, AlterRouteResponse, REMOVE},
    shape::Shape,
};

use crate::{
    api::{
        context::RequestContext, error_code::NONE, reply::HandlerAction, resource::ResourceError,
        routes::permissions_of, throttle::MutationCharge,
    },
    metadata::{Operation, Route},
};

pub(in crate::api) static REQUEST: Shape = AlterRouteRequest::SHAPE;

/// Responds when the change is committed.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterRouteRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let outcome = match request.action {
            ADD => add(&context, request).await,
            REMOVE => remove(&context, &request.name).await,
            _ => Err(ResourceError::new(
                ResponseError::InvalidRequest,
                "This broker does not support the action; upgrade it.",
            )),
        };
        let (error_code, error_message) =
            outcome.map_or_else(|error| (error.code, Some(error.message)), |()| (NONE, None));
        AlterRouteResponse { error_code, error_message }
    })
}

async fn add(context: &RequestContext, request: AlterRouteRequest) -> Result<(), ResourceError> {
    let AlterRouteRequest { name, source, target, condition, columns, schemas_topic, starts, options, .. } = request;
    let (controller, connection) = (&context.broker.controller, &context.connection);
    let description = format!("{name}: {source} -> {target}");
    let route = Route {
        source: (source, uuid::Uuid::nil()),
        target: (target, uuid::Uuid::nil()),
        condition,
        columns,
        schemas_topic,
        starts: starts.into_iter().map(|start| start.offset).collect(),
        principal: connection.principal.as_str().to_owned(),
        address: connection.peer.to_string(),
        has_password: controller.image().user_entries().contains_key(connection.principal.name()),
        options: options.into_iter().map(|option| (option.name, option.text)).collect(),
        ..Route::default()
    };
    for (operation, topic) in permissions_of(&route) {
        let denied = |denial| ResourceError::new(denial, format!("The route needs {operation:?} on topic {topic}."));
        context.authorize_topic(operation, topic).map_err(|denial| context.explain(denied(denial)))?;
    }
    // The state topic is one more partition.
    let mut charge = MutationCharge::new(context, true);
    charge.admit(&name, 1)?;
    let added = controller.add_route(&name, route).await;
    charge.settle(added.as_ref().ok().map(|()| name.as_str()).as_slice());
    added?;
    context.audit("route added", description);
    Ok(())
}

/// The creator may remove a route, and so may whoever can alter its target or the cluster.
async fn remove(context: &RequestContext, name: &str) -> Result<(), ResourceError> {
    let controller = &context.broker.controller;
    controller.lead().await?;
    let route = controller.image().routes().get(name).cloned();
    let route = route
        .ok_or_else(|| ResourceError::new(ResponseError::ResourceNotFound, "There is no route with this name."))?;
    if route.principal != context.connection.principal.as_str() {
        context
            .authorize_cluster_or_topic(Operation::Alter, &route.target.0)
            .map_err(|denial| context.explain(denial))?;
    }
    controller.remove_route(name, &route).await?;
    context.audit("route removed", name);
    Ok(())
}
