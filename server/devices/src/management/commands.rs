//! Writes a command under the caller's ACLs and quota, and waits for its response.

use std::time::Duration;

use tidemark_client::{
    BatchEvent, BatchReader, FetchLimits, Header, Position, ProducerRecord, Record, Traffic,
    admin::OffsetSpec,
    wire::devices::{ManageDevicesResponse as Response, Parameter},
};
use tidemark_server_gateway::{Access, Permission};
use tokio::time::{sleep, timeout};

use super::call::{Call, denial, json};
use crate::{
    commands::{Command, FAILURE_NOTIFICATION, header},
    config::{COMMAND, COMMAND_SETTINGS, RESPONSE},
    error::{Cause, Result},
    names,
    registry::{DEVICE, Tenant},
    schema::{is_enabled, object},
};

const WAIT_MAX: Duration = Duration::from_secs(600);

impl Call<'_> {
    fn duration(&self, name: &str) -> Result<Option<Duration>> {
        let read = |text: &str| text.parse().map(Duration::from_millis).or_else(|_| tidemark_query::time::span(text));
        let duration = self.parameter(name).map(read).transpose();
        duration
            .map_err(|_| Cause::Invalid.because(format!("{name} must be milliseconds, or a time such as 10s or 2h")))
    }

    pub(super) async fn send_command(&self) -> Result<Response> {
        let (cluster, id, device) = (&self.devices.cluster, &self.request.tenant, &self.request.device);
        names::check_tenant_id(id).and(names::check_device_id(device))?;
        let (wait, lifetime, tenant) =
            (self.duration("timeout")?.filter(|wait| !wait.is_zero()), self.duration("ttl")?, self.tenant());
        Cause::Invalid.unless(
            wait <= Some(WAIT_MAX),
            "the wait can be up to 10 minutes; read later responses from their topic",
        )?;
        let edge = tenant
            .as_ref()
            .ok()
            .and_then(|tenant| self.registry.read(|view| view.edge_of(tenant, device)))
            .map(str::to_owned);
        let [commands, responses] = [COMMAND, RESPONSE].map(|kind| self.topic(id, edge.as_deref(), kind));
        let may = |permission| cluster.broker.authorize(self.actor, permission);
        // The topics of Hono's applications lead to a device at an edge, too.
        let ([usual_commands, usual_responses], has) =
            ([COMMAND, RESPONSE].map(|kind| self.topic(id, None, kind)), |permission| {
                cluster.broker.may(self.actor, permission)
            });
        let may_write = has(Permission::Write(&commands)) || may(Permission::Write(&usual_commands));
        if !may_write
            || (wait.is_some() && !has(Permission::Read(&responses)) && !may(Permission::Read(&usual_responses)))
        {
            return Ok(denial(
                self.actor,
                &format!("Write on {usual_commands}, and to wait also Read on {usual_responses}"),
            ));
        }
        let tenant = tenant?;
        let responses = edge.map_or(responses, |edge| cluster.broker.copy_from_edge(&edge, &usual_responses));
        match self.registry.read(|view| view.spec(&tenant.key(DEVICE, device))) {
            Some(spec) => Cause::NotFound.unless(is_enabled(&spec), "the device is disabled")?,
            // The edge may have registered the device itself.
            None if tenant.edge().is_some() => {}
            None => return Err(self.missing(DEVICE)),
        }
        let (correlation_id, ttl) =
            (self.registry.new_uuid(), lifetime.map(|lifetime| lifetime.as_millis().to_string()));
        let record = self.command_record(&tenant, ttl.as_deref(), wait.map(|_| &*correlation_id))?;
        let access = Access::new(cluster.clone(), self.actor.clone(), String::new())
            .confined_to(commands.clone(), self.actor.clone());
        access.charge(Traffic::Produce, 0);
        Cause::Limited
            .unless(access.paused_until(Traffic::Produce).is_none(), "the user has exceeded its producer_byte_rate")?;
        cluster.create(&commands, None, COMMAND_SETTINGS).await?;
        let reader = self.reader_at_end(wait.map(|_| &*responses)).await?;
        let record = ProducerRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
            ..ProducerRecord::default()
        };
        let permit = access.permit(commands.clone(), 256 + self.request.body.len()).await?;
        let position = cluster.append(permit.admit(record)).await?.await?;
        let Some(wait) = wait else {
            return Ok(json(
                202,
                object(&mut [
                    ("topic", commands.into()),
                    ("partition", position.partition.into()),
                    ("offset", position.offset.into()),
                ])
                .to_string(),
            ));
        };
        let late = format!(
            "the command is stored, but no response has arrived in time; a later one is in {responses} with the correlation-id {correlation_id}"
        );
        timeout(wait, self.await_response(reader, &responses, &correlation_id))
            .await
            .map_err(|_| Cause::NoResponse.because(late))
    }

    fn command_record(&self, tenant: &Tenant, ttl: Option<&str>, correlation_id: Option<&str>) -> Result<Record> {
        let (id, device) = (&tenant.id, &self.request.device);
        let name = self
            .parameter("command")
            .ok_or_else(|| Cause::Invalid.because("the parameter command must have the command's name"))?;
        let headers = [
            ("device_id", Some(&**device)),
            ("tenant_id", Some(id)),
            ("subject", Some(name)),
            ("content-type", self.parameter("content-type")),
            ("ttl", ttl),
            ("correlation-id", correlation_id),
            ("response-required", correlation_id.map(|_| "true")),
        ];
        let headers =
            headers.into_iter().filter_map(|(name, value)| Some(Header::new(name, value?.to_owned()))).collect();
        let record = Record {
            offset: 0,
            timestamp_ms: 0,
            key: Some(device.clone().into()),
            value: Some(self.request.body.clone()),
            headers,
        };
        Command::read(&record, tenant).1.map(|()| record)
    }

    async fn reader_at_end(&self, topic: Option<&str>) -> Result<BatchReader> {
        let cluster = &self.devices.cluster;
        let mut reader =
            BatchReader::new(cluster.client.clone(), FetchLimits { bytes_max: 64 << 10, ..FetchLimits::default() });
        if let Some((topic, view)) = topic.and_then(|topic| Some((topic, cluster.broker.topic(topic)?))) {
            let all: Vec<_> = (0..view.partitions).map(|index| (topic, index, OffsetSpec::Latest)).collect();
            for (_, index, end) in cluster.client.admin().list_offsets(&all).await {
                reader.seek(topic, index, Position::at(end?.offset.unwrap_or(0)));
            }
        }
        Ok(reader)
    }

    async fn await_response(&self, mut reader: BatchReader, topic: &str, correlation_id: &str) -> Response {
        let cluster = &self.devices.cluster;
        let is_response = |record: &Record| {
            [
                ("correlation-id", correlation_id),
                ("device_id", &self.request.device),
                ("tenant_id", &self.request.tenant),
            ]
            .iter()
            .all(|(name, value)| header(record, name) == Some(value))
        };
        let record = loop {
            cluster.until_exists(topic).await;
            for index in 0..cluster.broker.topic(topic).map_or(0, |view| view.partitions) {
                if reader.position(topic, index).is_none() {
                    reader.seek(topic, index, Position::at(0));
                }
            }
            match reader.next().await {
                BatchEvent::Batches(fetched) => {
                    if let Some(record) = fetched.records().flatten().find(is_response) {
                        break record;
                    }
                }
                _ => sleep(Duration::from_millis(100)).await,
            }
        };
        let (status, body) = (header(&record, "status").unwrap_or_default(), record.value.clone().unwrap_or_default());
        match header(&record, "content-type") {
            Some(FAILURE_NOTIFICATION) => Response {
                body,
                ..json(status.parse().ok().filter(|status| (400..600).contains(status)).unwrap_or(503), String::new())
            },
            content_type => {
                let headers = vec![
                    Parameter::new("hono-cmd-status", status),
                    Parameter::new("content-type", content_type.unwrap_or("application/octet-stream")),
                ];
                Response { error_code: 0, status: 200, headers, body }
            }
        }
    }
}
