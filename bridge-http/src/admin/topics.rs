//! Describes, creates, changes and deletes topics.

use serde_json::{Value, json};
use tidemark_client::admin::{ConfigChange, ConfigOp, ConfigResource, NewTopic};
use tidemark_operations::{
    deletion::{Effect, consequence},
    topic,
};

use super::call::{Call, only, refusal, wrong_member};
use crate::http::{error::Problem, path};

impl Call {
    pub(super) fn topic(&self) -> Result<&str, Problem> {
        path::topic(&self.name).map(|()| self.name.as_str())
    }

    fn settings(&self) -> Result<Vec<ConfigChange>, Problem> {
        let change = |(name, value): (&String, &Value)| match value {
            Value::Null => Ok(ConfigChange { name: name.clone(), op: ConfigOp::Delete }),
            Value::String(text) => Ok(ConfigChange { name: name.clone(), op: ConfigOp::Set(text.clone()) }),
            _ => Err(wrong_member("the value of a setting must be a string, or null for the default")),
        };
        self.body["settings"].as_object().into_iter().flatten().map(change).collect()
    }
}

pub(super) async fn list(call: &Call) -> Result<Value, Problem> {
    Ok(Value::from_iter([("topics", topic::list(&call.admin).await?)]))
}

pub(super) async fn describe(call: &Call) -> Result<Value, Problem> {
    Ok(topic::describe(&call.admin, call.topic()?).await?)
}

pub(super) async fn create(call: &Call) -> Result<Value, Problem> {
    let mut new = NewTopic {
        partitions: call.count("partitions")?,
        replication_factor: call.count("replicas")?,
        ..NewTopic::new(call.topic()?)
    };
    for ConfigChange { name, op } in call.settings()? {
        if let ConfigOp::Set(value) = op {
            new.configs.push((name, value));
        }
    }
    let created = only(call.admin.create_topics(&[new], false).await?)?;
    Ok(json!({"topic": call.name, "partitions": created.partitions, "replicas": created.replication_factor}))
}

pub(super) async fn change(call: &Call) -> Result<Value, Problem> {
    let changed = match (call.topic()?, call.count("partitions")?, &call.settings()?[..]) {
        (name, Some(count), []) => call.admin.create_partitions(name, count, false).await,
        (name, None, changes @ [_, ..]) => {
            call.admin.alter_configs(&ConfigResource::Topic(name.to_owned()), changes, false).await
        }
        _ => return Err(wrong_member("give either partitions or settings")),
    };
    changed.map(|()| json!({"topic": call.name, "changed": true})).map_err(refusal)
}

pub(super) async fn preview(call: &Call) -> Result<Value, Problem> {
    let name = call.topic()?;
    let changes = call.settings()?;
    only(call.admin.describe_topics(&[name]).await?)?;
    let now_ms = call.bridge.session.client.environment().now_ms();
    let warnings = if changes.is_empty() {
        vec![format!("topic {name} has {}", consequence(&call.admin, name, false, now_ms).await)]
    } else {
        let effect = Effect::of_change(&call.admin, name, &changes, now_ms).await;
        let way_back = effect.way_back(&call.admin).await;
        effect.sentences.into_iter().chain(way_back).collect()
    };
    Ok(json!({"topic": name, "warnings": warnings}))
}

pub(super) async fn delete(call: &Call) -> Result<Value, Problem> {
    only(call.admin.delete_topics(&[call.topic()?]).await?).map(|()| json!({"topic": call.name, "deleted": true}))
}
