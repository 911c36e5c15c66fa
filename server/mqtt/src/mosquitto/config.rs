//! A whole `mosquitto.conf`, and those of its keys that have a counterpart among Tidemark's settings.

use std::{path::Path, sync::Arc};

use super::{
    BridgeConfig, MosquittoListener,
    file::{self, Class, Finding, Line, Section, Sections},
    listener,
};
use crate::packet::{HEADER_BYTES, PAYLOAD_BYTES_MAX};

/// What Tidemark takes from a `mosquitto.conf`. It must not be used if a line has [`Class::Refused`].
#[derive(Debug, Default)]
pub struct MosquittoConfig {
    /// The result for each line.
    pub findings: Vec<Finding>,
    /// The listeners.
    pub listeners: Vec<MosquittoListener>,
    /// The `connection` blocks.
    pub bridges: Vec<Arc<BridgeConfig>>,
    /// Tidemark's own settings, each with the line that it follows from, unless it is one of Mosquitto's defaults.
    pub settings: Vec<(&'static str, i64, Option<String>)>,
}

impl MosquittoConfig {
    /// Reads the file, and those that it names.
    ///
    /// # Errors
    /// The main file cannot be read.
    pub fn read(path: &Path) -> Result<Self, String> {
        Ok(Self::of(&file::read(path)?))
    }

    pub(super) fn of(lines: &[Line]) -> Self {
        let (sections, mut bridges) = (Sections::of(lines), Vec::<Arc<BridgeConfig>>::new());
        for section in &sections.bridges {
            let Some(bridge) = BridgeConfig::of(section, &sections.global) else { continue };
            if bridges.iter().any(|other| other.name == bridge.name) {
                section.all("connection").for_each(|line| line.mark(Class::Refused, "another bridge has this name"));
            }
            bridges.push(Arc::new(bridge));
        }
        let (listeners, settings) = (listener::all(&sections), settings(&sections.global));
        Self { findings: lines.iter().map(Line::finding).collect(), listeners, bridges, settings }
    }
}

fn settings(global: &Section<'_>) -> Vec<(&'static str, i64, Option<String>)> {
    let limit = |key, min: i64, max: i64| {
        let line = global.line(key)?;
        let value = line.number(-1..=u32::MAX.into()).filter(|value: &i64| *value > 0 || min == 0)?;
        if !(min..=max).contains(&value) {
            line.mark(Class::Applied, format!("the nearest possible value is {}", value.clamp(min, max)));
        }
        Some((value.clamp(min, max), Some(line.place.clone())))
    };
    let (payload_max, never) = (i64::from(PAYLOAD_BYTES_MAX), i64::from(u32::MAX));
    let expiry = global.line("persistent_client_expiration").and_then(|line| {
        let seconds =
            seconds(&line.word()).or_else(|| line.refuse("the value must be a number with s, h, d, w, m or y"))?;
        Some((if seconds == 0 { never } else { seconds.min(never) }, Some(line.place.clone())))
    });
    global
        .all("max_keepalive")
        .for_each(|line| line.mark(Class::Applied, "clients before MQTT 5 keep their own value"));
    let all = [
        ("tidemark.mqtt.connections.max", limit("global_max_connections", 1, 10_000_000)),
        ("tidemark.mqtt.keep.alive.max.seconds", limit("max_keepalive", 1, 65_535)),
        ("tidemark.mqtt.packet.bytes.max", limit("max_packet_size", 128, payload_max + i64::from(HEADER_BYTES))),
        ("tidemark.mqtt.payload.bytes.max", limit("message_size_limit", 1, payload_max).or(Some((payload_max, None)))),
        ("tidemark.mqtt.session.expiry.seconds", expiry.or(Some((never, None)))),
        ("tidemark.mqtt.sys.interval.seconds", limit("sys_interval", 0, 65_535)),
    ];
    all.into_iter().filter_map(|(key, found)| found.map(|(value, place)| (key, value, place))).collect()
}

/// For Mosquitto, `m` is a month.
fn seconds(text: &str) -> Option<i64> {
    const DAY: i64 = 86_400;
    let units = [('s', 1), ('h', 3600), ('d', DAY), ('w', 7 * DAY), ('m', 30 * DAY), ('y', 365 * DAY)];
    units
        .into_iter()
        .find_map(|(unit, seconds)| Some(i64::from(text.strip_suffix(unit)?.parse::<u32>().ok()?) * seconds))
}
