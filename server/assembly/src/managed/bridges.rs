//! Applies an MQTT bridge. Its settings are sealed where they are stored, so only what its list shows can be compared.

use serde_json::{Value, json};
use tidemark_client::wire::mqtt::{ADD_BRIDGE, BRIDGES, ManageMqttRequest, REMOVE_BRIDGE};
use tidemark_operations::mqtt::ask_any;

use super::{applier::Round, users::PASSWORD};
use crate::failure::Failure;

/// The key with the lines of Mosquitto's `connection` block, without the password.
pub const BLOCK: &str = "block";

impl Round<'_> {
    async fn ask_mqtt(&self, action: i8, name: &str, value: &str) -> Result<Value, Failure> {
        Ok(ask_any(&self.client.admin(), &ManageMqttRequest::new(action, name, value)).await?)
    }

    async fn listed_bridge(&self, name: &str) -> Result<Option<Value>, Failure> {
        let listed = self.ask_mqtt(BRIDGES, "", "").await?;
        let own = listed.as_array().into_iter().flatten().find(|one| one["bridge"] == name);
        Ok(own.map(|own| json!([own["addresses"], own["topics"]])))
    }

    /// Returns whether the bridge was found as it is wanted, or is gone. One that cannot connect is a problem of the site.
    pub(super) async fn bridge(&mut self, item: &str, name: &str) -> Result<bool, Failure> {
        if !self.site.has_mqtt {
            return Err(Failure::new("the site has no port for MQTT").next("start it with --mqtt"));
        }
        let (listed, noted) = (self.listed_bridge(name).await?, self.changed.bridges.get(item));
        let Some(wanted) = self.settings.get(item) else {
            if listed.is_some() {
                self.ask_mqtt(REMOVE_BRIDGE, name, "").await?;
            }
            self.changed.bridges.remove(item);
            return Ok(listed.is_none());
        };
        if listed.is_some() && noted == Some(&json!([wanted, listed])) {
            return Ok(true);
        }
        let mut block = wanted.get(BLOCK).cloned().unwrap_or_default();
        if let Some(reference) = wanted.get(PASSWORD) {
            block = format!("{}\nremote_password {}\n", block.trim_end(), self.secret(reference)?);
        }
        self.changed.bridges.entry(item.to_owned()).or_default();
        self.begin_change(item, "changed or removed the bridge").await?;
        self.ask_mqtt(ADD_BRIDGE, name, &block).await?;
        let noted = json!([wanted, self.listed_bridge(name).await?]);
        self.changed.bridges.insert(item.to_owned(), noted);
        Ok(false)
    }
}
