//! `tidemark device command`.

use std::{
    io::{self, IsTerminal, Read, Write},
    time::Duration,
};

use clap::Args;
use serde_json::json;
use tidemark_client::wire::devices::Parameter;

use super::{
    command::Named,
    registry::{RESPONSE_WAIT, accepted, body_of, cell},
};
use crate::{failure::Failure, json, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark device command acme pump-1 stop
  tidemark device command acme pump-1 stop --wait 10s
  tidemark device command acme pump-1 speed '{\"rpm\":900}' --content-type application/json --ttl 12h

Without --ttl, the command arrives only if the device is waiting now. Without --wait, it is one-way, and the exit code 0 \
means only that it is stored. With --wait, the response goes to stdout, and the exit code is 0 if its status is 2xx.

With --json:
  {\"status\":200,\"content_type\":\"text/plain\",\"payload\":\"stopped\"}";
/// No topic takes a larger record.
const PAYLOAD_BYTES_MAX: u64 = 16 << 20;

/// Sends a command to a device, and can wait for its response
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Send {
    #[command(flatten)]
    named: Named,
    /// The name of the command
    name: String,
    /// The payload, or - to read it from stdin
    #[arg(allow_negative_numbers = true)]
    payload: Option<String>,
    /// Ask for a response, and wait this long for it, such as 10s
    #[arg(long, value_name = "TIME", value_parser = time::span)]
    wait: Option<Duration>,
    /// Let the command wait this long for a sleeping device, such as 12h
    #[arg(long, visible_alias = "lifetime", value_name = "TIME", value_parser = time::span)]
    ttl: Option<Duration>,
    /// The media type of the payload
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
}

impl Send {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (Named { tenant, device, access }, mut payload) =
            (&self.named, self.payload.unwrap_or_default().into_bytes());
        if payload == b"-" {
            payload.clear();
            if io::stdin().take(PAYLOAD_BYTES_MAX).read_to_end(&mut payload)? as u64 == PAYLOAD_BYTES_MAX {
                return Err(Failure::new("the payload has 16 MiB or more")
                    .next("send the device an address from which it can download it"));
            }
        }
        let [wait, ttl] = [self.wait, self.ttl].map(|time| time.map(|time| time.as_millis().to_string()));
        let parameters = [
            ("command", Some(&*self.name)),
            ("timeout", wait.as_deref()),
            ("ttl", ttl.as_deref()),
            ("content-type", self.content_type.as_deref()),
        ];
        let (registry, patience) = (access.connect()?, RESPONSE_WAIT.saturating_add(self.wait.unwrap_or_default()));
        let response =
            accepted(registry.exchange("POST", ["commands", tenant, device], &parameters, payload, patience)?)?;
        let Some(status) =
            Parameter::find(&response.headers, "hono-cmd-status").map(|status| status.parse().unwrap_or(0))
        else {
            if ttl.is_none() {
                output::note(
                    "Without a lifetime, the command arrives only if the device is waiting now. --ttl lets it wait, and --wait shows the result.",
                );
            }
            let stored = body_of(&response);
            return Ok(output::result(
                registry.json,
                &stored,
                &format!("command {} stored in {}", self.name, cell(&stored["topic"])),
            )?);
        };
        if registry.json {
            let content_type = Parameter::find(&response.headers, "content-type");
            output::print_line(
                &json!({"status": status, "content_type": content_type, "payload": json::bytes(Some(&response.body))})
                    .to_string(),
            )?;
        } else if io::stdout().is_terminal() {
            output::print_line(
                &String::from_utf8_lossy(&response.body)
                    .replace(|one: char| one.is_control() && !"\n\t".contains(one), "\u{fffd}"),
            )?;
        } else {
            io::stdout().write_all(&response.body).and_then(|()| io::stdout().flush())?;
        }
        let report = format!("the device has responded with the status {status}");
        if !(200..300).contains(&status) {
            return Err(Failure::new(report));
        }
        output::note(&report);
        Ok(())
    }
}
