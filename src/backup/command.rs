//! The subcommands of `tidemark backup`, with their examples.

use clap::Subcommand;

use super::{
    clean::Clean,
    create::Create,
    read::{Choice, list, verify},
    restore::{Restore, confirm},
    source::Place,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
};

const CREATE: &str = "\
Examples:
  tidemark backup create backups/                   each run adds a backup, and copies only what is new
  tidemark backup create backups/ --keep 14         then deletes all but the newest 14
  tidemark backup create backups/ --keep 7 --dry-run
  tidemark backup create s3://backups/core --encrypt-to age1…

A run continues an interrupted one. If a broker cannot read some records, it stores all others and exits with 1.
A backup has password hashes and keys, so it needs Alter on the cluster, and only you can read the directory.
A bucket must be private, unless the backups are encrypted. With --json:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000,\"copied_bytes\":500}";
const LIST: &str = "\
Examples:
  tidemark backup list backups/
  tidemark backup list s3://plant-history/core      the recovery points of the cluster with this URL

With --json, a line per backup:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const VERIFY: &str = "\
Examples:
  tidemark backup verify backups/
  tidemark backup verify backups/ --backup 1
  tidemark backup verify s3://backups/core --identity key.txt

This needs no broker. Without --backup, it also fails if the last attempt in a plain directory was interrupted.
It downloads all slices of a recovery point, unless you add --quick. With --json, a line per intact backup:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const CLEAN: &str = "\
Examples:
  tidemark backup clean backups/                    lists the data that no manifest describes
  tidemark backup clean s3://backups/core --yes

Such data may belong to backups whose manifests are still being copied. With --json, a line per file:
  {\"file\":\"data/5c1e0d7a9b3f2468.log\",\"from_byte\":0,\"bytes\":9000,\"written_ms\":1790000000000,\"removed\":false}";
const RESTORE: &str = "\
Examples:
  tidemark backup restore backups/ --bootstrap new-1:9092     then: tidemark backup confirm
  tidemark backup restore backups/ --backup 1 --replication-factor 3
  tidemark backup restore s3://plant-history/core             the newest recovery point of the cluster with this URL

Clients can neither read nor write until it is complete. If it is interrupted, run it again. With --json:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const CONFIRM: &str = "\
Examples:
  tidemark backup confirm

Restored records that are older than their topic's retention are deleted from then on. With --json:
  {\"confirmed\":true}";

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Backs up a running cluster to a directory or a bucket
    #[command(after_help = CREATE)]
    Create(Create),
    /// Lists the backups in a directory or a bucket
    #[command(after_help = LIST)]
    List(Place),
    /// Checks every byte of the backups, including the slices of tiered topics
    #[command(after_help = VERIFY)]
    Verify {
        /// Check only the names and sizes of a recovery point's slices, instead of downloading them
        #[arg(long)]
        quick: bool,
        #[command(flatten)]
        choice: Choice,
    },
    /// Removes the files that belong to no backup
    #[command(after_help = CLEAN)]
    Clean(Clean),
    /// Fills a new cluster from a backup, at the same offsets
    #[command(after_help = RESTORE)]
    Restore(Restore),
    /// Resumes retention, which a restore pauses
    #[command(after_help = CONFIRM)]
    Confirm {
        /// Go on although managed sites may then lose settings that are newer than the backup
        #[arg(long, alias = "yes", short_alias = 'y')]
        force: bool,
        /// Only count the records that retention would delete
        #[arg(long)]
        dry_run: bool,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
}

impl BackupCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(place) => connect::run(list(&place)),
            Self::Verify { quick, choice } => connect::run(verify(&choice, quick)),
            Self::Clean(clean) => connect::run(clean.run()),
            Self::Create(create) => connect::run(create.run()),
            Self::Restore(restore) => connect::run(restore.run()),
            Self::Confirm { force, dry_run, json, bootstrap } => {
                connect::run(confirm(&bootstrap, force, dry_run, json))
            }
        }
    }
}
