//! Writes tracing events to stderr, as text or JSON.

use tidemark_server::api::{Levels, Loggers, ROOT};
use tracing_subscriber::{
    Layer, Registry,
    filter::{LevelFilter, Targets},
    fmt,
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use crate::failure::Failure;

/// Overrides which events are shown.
const ENV: &str = "TIDEMARK_LOG";

/// The targets by which settings name modules, and the crates in which some of those modules are.
const SPLIT_TARGETS: [(&str, &str); 3] = [
    ("tidemark_server", "tidemark_storage"),
    ("tidemark_server", "tidemark_coordinators"),
    ("tidemark::assembly", "tidemark_assembly"),
];

/// How events are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Readable lines.
    #[default]
    Text,
    /// One object per line.
    Json,
}

/// Writes to stderr, and to the lines that an edge keeps for its core.
struct Log;

impl std::io::Write for Log {
    fn write(&mut self, event: &[u8]) -> std::io::Result<usize> {
        tidemark_system::recent_log::add(event);
        std::io::stderr().write_all(event).map(|()| event.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Sets up logging for a broker. The result changes the levels at run time.
pub(crate) fn for_server(filter: &str, format: LogFormat) -> Result<Loggers, Failure> {
    // openraft logs every step at the info level and reports a deleted Raft group as an error, while its callers
    // already log real failures. Its events are therefore hidden unless the filter names openraft.
    let whole = if filter.contains("openraft") { filter.to_owned() } else { format!("{filter},openraft=off") };
    let shown: Targets = whole.parse().map_err(|cause| {
        Failure::new(format!("--log {filter}: {cause}"))
            .next("write a level (error, warn, info, debug, trace) or a filter such as info,tidemark_server::net=debug")
    })?;
    let events = fmt::layer::<Registry>().with_writer(|| Log);
    let events = match format {
        LogFormat::Text => events.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr())).boxed(),
        LogFormat::Json => events.json().flatten_event(true).boxed(),
    };
    let levels = levels(&shown);
    let (shown, handle) = reload::Layer::new(targets(&levels));
    let installed = tracing_subscriber::registry().with(events).with(shown).try_init();
    installed.map_err(|cause| Failure::new(format!("logging could not start: {cause}")))?;
    Ok(Loggers::new(levels, move |levels| {
        if let Err(error) = handle.reload(targets(levels)) {
            tracing::error!(%error, "cannot change the log levels");
        }
    }))
}

/// Returns the level of each target in a filter.
fn levels(shown: &Targets) -> Levels {
    let root = (ROOT.to_owned(), shown.default_level().unwrap_or(LevelFilter::OFF));
    shown.iter().map(|(target, level)| (target.to_owned(), level)).chain([root]).collect()
}

fn targets(levels: &Levels) -> Targets {
    let root = levels.get(ROOT).copied().unwrap_or(LevelFilter::OFF);
    let others = levels.iter().filter(|(target, _)| *target != ROOT);
    let mut targets = Targets::new().with_default(root);
    for (target, level) in others.clone() {
        for (name, actual) in SPLIT_TARGETS {
            if let Some(module) = target.strip_prefix(name) {
                targets = targets.with_target([actual, module].concat(), *level);
            }
        }
    }
    targets.with_targets(others.map(|(target, level)| (target.clone(), *level)))
}

/// Sets up logging for other commands if `TIDEMARK_LOG` is set.
pub(crate) fn for_commands() -> Result<(), Failure> {
    match std::env::var(ENV) {
        Ok(filter) if !filter.is_empty() => for_server(&filter, LogFormat::Text).map(drop),
        _ => Ok(()),
    }
}

/// Lets a command show the events of `filter` unless `TIDEMARK_LOG` is set.
pub(crate) fn by_default(filter: &str) -> Result<(), Failure> {
    let is_set = std::env::var(ENV).is_ok_and(|filter| !filter.is_empty());
    if is_set { Ok(()) } else { for_server(filter, LogFormat::Text).map(drop) }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_filter_for_the_server_covers_all_of_its_crates() {
        let shown = targets(&levels(&"warn,tidemark_server=info,tidemark_server::raft=debug".parse().unwrap()));
        assert!(shown.would_enable("tidemark_storage::raft::replica", &Level::DEBUG));
        assert!(shown.would_enable("tidemark_coordinators::group", &Level::INFO));
        assert!(!shown.would_enable("tidemark_storage::log", &Level::DEBUG));
        assert!(!shown.would_enable("tidemark_mirror", &Level::INFO));
    }
}
