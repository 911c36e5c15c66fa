//! Handles ManageMqtt. The broker has checked the permission on the cluster.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tidemark_client::{
    KafkaError,
    wire::{CHANGE_GIVEN_UP, mqtt::*},
};
use tidemark_server_gateway::{Actor, OperatorWork};
use tokio::sync::{Semaphore, oneshot};

use super::{clients, topics};
use crate::{
    bridge::Bridges,
    broker::Broker,
    file_logins::FileLogins,
    identity::BRIDGE,
    refusal::{Reason, Result},
    sites::{self, Sites},
};

const INVALID_REQUEST: i16 = 42;
const BROKER_NOT_AVAILABLE: i16 = 8;
const NAME_BYTES_MAX: usize = 4096;

/// A request of an operator or of a core, with its caller and the way back.
pub type Request = (Actor, ManageMqttRequest, oneshot::Sender<ManageMqttResponse>);

/// The broker with the parts that run beside its connections.
pub(crate) struct Parts {
    pub broker: Arc<Broker>,
    pub bridges: Arc<Bridges>,
    pub sites: Arc<Sites>,
    pub file_logins: Arc<FileLogins>,
    /// Each kind of list that reads the log is made for one caller at a time.
    pub lists: [Semaphore; 2],
}

impl Parts {
    pub async fn respond(self: Arc<Self>, (actor, request, mut respond): Request) {
        let turn = async {
            self.lists[[CLIENTS, TOPICS].iter().position(|list| *list == request.action)?].acquire().await.ok()
        };
        let handling = async {
            let _turn = turn.await;
            self.handle(&actor, &request).await
        };
        let work = match request.action {
            ADD_BRIDGE | REMOVE_BRIDGE | DELETE_SESSION => OperatorWork::Change,
            _ => OperatorWork::Read,
        };
        let result = work.run(&*self.broker.services.cluster.broker, &mut respond, handling).await;
        let _ = respond.send(match result.unwrap_or(Err(Reason::Unavailable.because(CHANGE_GIVEN_UP))) {
            Ok(body) => ManageMqttResponse { body, ..Default::default() },
            Err(refusal) => ManageMqttResponse {
                error_code: match refusal.reason {
                    Reason::Unavailable => BROKER_NOT_AVAILABLE,
                    Reason::NotAuthorized => KafkaError::TOPIC_AUTHORIZATION_FAILED,
                    _ => INVALID_REQUEST,
                },
                error_message: Some(format!("{:.2000}", refusal.text)),
                ..Default::default()
            },
        });
    }

    async fn handle(
        &self,
        actor: &Actor,
        ManageMqttRequest { action, name, body }: &ManageMqttRequest,
    ) -> Result<Bytes> {
        let (broker, local) = (&self.broker, &self.broker.services.cluster.broker);
        Reason::Unspecified
            .unless(local.is_upgraded(), "MQTT needs a higher feature level; run `tidemark cluster upgrade`")?;
        Reason::Unspecified.unless(name.len() <= NAME_BYTES_MAX, "the name has more than 4,096 bytes")?;
        let result = match *action {
            CLIENTS => clients::list(broker, name, !body.is_empty()).await?,
            TOPICS => topics::list(broker, actor, name).await?,
            BRIDGES => self.bridges.describe().await?,
            ADD_BRIDGE | REMOVE_BRIDGE => {
                self.bridges.store(name, (*action == ADD_BRIDGE).then_some(body)).await?;
                local.audit(
                    actor,
                    if *action == ADD_BRIDGE { "MQTT bridge stored" } else { "MQTT bridge removed" },
                    name,
                );
                json!({"bridge": name})
            }
            DELETE_SESSION => {
                let count = self.delete_sessions(name, serde_json::from_slice(body).unwrap_or_default()).await?;
                local.audit(actor, "MQTT session deleted", name);
                json!({"client": name, "deleted": count})
            }
            INHERIT => sites::inherit(broker, body, &topics::deleted(broker).await?).await?,
            SITE => sites::describe_site(broker).await?,
            RETAINED => return sites::retained_page(broker, name, String::from_utf8_lossy(body).into_owned()).await,
            _ => return Err(Reason::Unspecified.because("this release does not know the action")),
        };
        Ok(result.to_string().into())
    }

    async fn delete_sessions(&self, client_id: &str, user: Option<String>) -> Result<usize> {
        let mut principals = Vec::new();
        self.broker.sessions.table.refresh().await?;
        self.broker
            .sessions
            .for_each_closed(|principal, id, _| principals.extend((id == client_id).then(|| principal.to_owned())));
        principals.retain(|principal| principal != BRIDGE || !self.bridges.has(client_id));
        principals.retain(|principal| user.as_ref().is_none_or(|user| *user == clients::login_name(principal)));
        Reason::Unspecified.unless(
            user.is_some() || principals.len() < 2,
            "several users have a session with this id; choose one with --user",
        )?;
        Reason::Unspecified.unless(
            !principals.is_empty(),
            "no client that is offline has this id and user; `tidemark mqtt clients` lists them",
        )?;
        for principal in &principals {
            self.broker.delete_session(principal, client_id).await?;
        }
        Ok(principals.len())
    }
}
