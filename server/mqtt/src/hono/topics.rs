//! The topics to which a device publishes, and the filters to which it subscribes.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use tidemark_devices::{Cause, DeviceError, Kind};

/// The topic of a message, such as `t/TENANT/DEVICE/?content-type=text%2Fplain`.
pub(super) struct Address<'a> {
    levels: Vec<&'a str>,
    bag: &'a str,
}

impl<'a> Address<'a> {
    pub fn parse(name: &'a str) -> Self {
        let (path, bag) = name.rsplit_once("/?").unwrap_or((name, ""));
        Self { levels: path.splitn(7, '/').collect(), bag }
    }

    /// Returns the tenant and the device. Either may be empty.
    pub fn names(&self) -> [&'a str; 2] {
        [1, 2].map(|place| self.levels.get(place).copied().unwrap_or_default())
    }

    pub fn property(&self, name: &str) -> Option<Cow<'a, str>> {
        let (_, value) = self
            .bag
            .split('&')
            .filter_map(|pair| pair.split_once('='))
            .find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some(percent_decode_str(value).decode_utf8_lossy())
    }

    pub fn kind(&self, qos: u8) -> Result<Kind<'a>, DeviceError> {
        let rule = match self.levels[..] {
            _ if qos > 1 => "the adapter has QoS 0 and 1",
            ["t" | "telemetry", ..] => return Ok(Kind::Telemetry(qos)),
            ["e" | "event", ..] if qos == 1 => return Ok(Kind::Event),
            ["c" | "command", _, _, "s" | "res", request, status] => return Ok(Kind::Response(request, status)),
            ["e" | "event", ..] => "an event needs QoS 1",
            ["c" | "command", ..] => "a response goes to command///res/REQUEST/STATUS",
            ["", ..] => "the topic must not begin with a slash",
            _ => {
                return Err(
                    Cause::NotFound.because("the topic must begin with telemetry, event or command, or with t, e or c")
                );
            }
        };
        Err(Cause::Invalid.because(rule))
    }

    /// Returns what the topic of an error calls the message.
    pub fn label(&self) -> &'a str {
        match self.levels[0] {
            known @ ("t" | "telemetry" | "e" | "event") => known,
            "command" => "command-response",
            "c" => "c-s",
            _ => "unknown",
        }
    }
}

/// `command/TENANT/DEVICE/req/#` or `error/TENANT/DEVICE/#`, or their short forms.
pub(super) struct Filter<'a> {
    first: &'a str,
    pub tenant: &'a str,
    /// `+` stands for all devices of a gateway.
    pub device: &'a str,
    rest: &'a str,
    pub is_for_commands: bool,
}

impl<'a> Filter<'a> {
    pub fn parse(filter: &'a str) -> Option<Self> {
        let [first, tenant, device, rest] =
            filter.strip_suffix('#')?.splitn(4, '/').collect::<Vec<_>>().try_into().ok()?;
        let is_for_commands = matches!((first, rest), ("c" | "command", "q/" | "req/"));
        (is_for_commands || matches!((first, rest), ("e" | "error", ""))).then(|| Self {
            first,
            tenant: tenant.trim_matches('+'),
            device,
            rest,
            is_for_commands,
        })
    }

    /// Returns a name that matches the filter.
    pub fn name(&self, device: &str, end: &[&str]) -> String {
        format!(
            "{}/{}/{}/{}{}",
            self.first,
            self.tenant,
            if self.device == "+" { device } else { self.device },
            self.rest,
            end.join("/")
        )
    }
}
