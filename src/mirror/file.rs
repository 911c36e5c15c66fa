//! The properties file that `run`, `check`, `plan` and `adopt` take.

use std::path::{Path, PathBuf};

use clap::Args;
use tidemark_mirror::{FlowError, KeyReport, KeyUse, MirrorError, MirrorMakerFile};

use crate::{failure::Failure, output};

/// TOPIC_, GROUP_, CLUSTER_ and TRANSACTIONAL_ID_AUTHORIZATION_FAILED.
const AUTHORIZATION_FAILED: [i16; 4] = [29, 30, 31, 53];

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// A properties file of MirrorMaker 2
    #[arg(value_name = "FILE")]
    pub path: PathBuf,
    /// Only the flows into these clusters
    #[arg(long, value_name = "ALIAS", value_delimiter = ',', num_args = 1..)]
    pub clusters: Vec<String>,
}

/// Reads a file that is about to be used. Unknown keys cause a warning, as they have no effect in MirrorMaker 2 either.
pub(super) fn load(path: &Path, clusters: &[String]) -> Result<MirrorMakerFile, Failure> {
    let file = MirrorMakerFile::read(path, clusters).map_err(Failure::new)?;
    let describe = |KeyReport { line, key, reason, .. }: &KeyReport| match line {
        0 => format!("{}: {key}: {reason}", path.display()),
        _ => format!("{}:{line}: {}: {reason}", path.display(), key.escape_debug()),
    };
    if let Some(error) = file.errors().min_by_key(|key| key.line == 0) {
        return Err(
            Failure::new(describe(error)).next(format!("`tidemark mirror check {}` lists all keys", path.display()))
        );
    }
    for key in file.keys.iter().filter(|key| key.usage == KeyUse::Unknown) {
        output::note(&format!("warning: unknown key in {}", describe(key)));
    }
    Ok(file)
}

/// Adds the next step to the error of a flow.
pub(super) fn failed(error: FlowError) -> Failure {
    let failure = Failure::new(&error);
    let kafka_error = match error {
        FlowError::Connect { .. } => {
            return failure.next("check the address and the security settings of that cluster");
        }
        FlowError::Exact(MirrorError::SameCluster(_)) => return failure.next("name two clusters with --from and --to"),
        FlowError::Exact(MirrorError::TargetUnsupported(_)) => return failure.next("leave out --mode exact"),
        FlowError::Client(error) => error.kafka_error().cloned(),
        FlowError::Read(error) => error.kafka_error(),
        _ => None,
    };
    match kafka_error.is_some_and(|error| AUTHORIZATION_FAILED.contains(&error.code)) {
        true => failure.next("grant the mirror's user access to it; docs/mirror-maker.md lists the permissions"),
        false => failure,
    }
}
