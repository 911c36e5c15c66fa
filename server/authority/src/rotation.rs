//! Replaces both CAs of a directory in three steps, so that every machine trusts every other one at all times.
//!
//! | step | files in `ca/` | machines trust | new certificates are from |
//! | --- | --- | --- | --- |
//! | [`Step::Trust`] | `next-ca.pem` and `next-peer-ca.pem` are new | both | the old CAs |
//! | [`Step::Switch`] | `switched` is new, and has the certificates of all four | both | the new CAs |
//! | [`Step::Finish`] | the new CAs have replaced the old ones | the new CAs | the new CAs |
//!
//! Each step can be repeated, also after an interruption.

use std::path::Path;

use super::{
    authority::{Authority, NEXT, summary},
    files,
    store::{CA_DIR, Store},
};
use crate::failure::Failure;

const CAS: [&str; 2] = ["ca", "peer-ca"];
const END: &str = "-----END CERTIFICATE-----";
const SWITCHED: &str = "switched";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Trust,
    Switch,
    Finish,
}

/// The certificate is written after its key, and removed before it.
fn has_next(ca_dir: &Path, name: &str) -> bool {
    ca_dir.join(format!("{NEXT}{name}.pem")).exists()
}

/// Loads the CAs that sign new certificates.
pub(super) fn signers(ca_dir: &Path) -> Result<[Authority; 2], Failure> {
    let load = |name: &str| {
        let prefix = if ca_dir.join(SWITCHED).exists() && has_next(ca_dir, name) { NEXT } else { "" };
        Authority::load(ca_dir, &format!("{prefix}{name}"))
    };
    Ok([load(CAS[0])?, load(CAS[1])?])
}

impl Store {
    /// Returns the certificates that belong into a truststore.
    pub(super) fn trusted(&self, name: &str) -> Result<String, Failure> {
        let ca_dir = self.dir.join(CA_DIR);
        let next =
            has_next(&ca_dir, name).then(|| files::read(&ca_dir.join(format!("{NEXT}{name}.pem")))).transpose()?;
        let current = files::read(&ca_dir.join(format!("{name}.pem")))?;
        Ok(next.map_or(current.clone(), |next| format!("{}\n{next}", current.trim_end())))
    }

    /// Takes one step.
    ///
    /// # Errors
    /// The step does not follow the last one, or a file cannot be written.
    pub fn rotate(&mut self, step: Step) -> Result<(), Failure> {
        let ca_dir = self.dir.join(CA_DIR);
        let is_switched = ca_dir.join(SWITCHED).exists();
        let out_of_order = |cause: &str, next: &str| Failure::new(cause).next(format!("the next step is `{next}`"));
        match step {
            Step::Trust if is_switched => Err(out_of_order("the certificates are already from the new CAs", "finish")),
            Step::Trust => {
                let mut missing = CAS.into_iter().filter(|name| !has_next(&ca_dir, name));
                missing.try_for_each(|name| Authority::create(&ca_dir, &format!("{NEXT}{name}")))?;
                self.write_truststores("")
            }
            Step::Switch if !CAS.iter().all(|name| has_next(&ca_dir, name)) => {
                Err(out_of_order("there are no new CAs", if is_switched { "finish" } else { "trust" }))
            }
            Step::Switch => {
                files::write(&ca_dir, SWITCHED, &(self.trusted(CAS[0])? + "\n" + &self.trusted(CAS[1])?))?;
                [self.ca, self.peer_ca] = signers(&ca_dir)?;
                self.manifest.folders().try_for_each(|folder| self.renew(folder))
            }
            Step::Finish if !is_switched && has_next(&ca_dir, CAS[0]) => {
                Err(out_of_order("the certificates are still from the old CAs", "switch"))
            }
            Step::Finish if !is_switched => Err(out_of_order("no change of the CAs has begun", "trust")),
            Step::Finish => self.finish(&ca_dir),
        }
    }

    fn finish(&self, ca_dir: &Path) -> Result<(), Failure> {
        for name in CAS.into_iter().filter(|name| has_next(ca_dir, name)) {
            let own = [format!("{name}.pem"), format!("{name}-key.pem")];
            for file in &own {
                files::write(ca_dir, file, &files::read(&ca_dir.join(format!("{NEXT}{file}")))?)?;
            }
            own.iter().try_for_each(|file| files::remove(&ca_dir.join(format!("{NEXT}{file}"))))?;
        }
        self.write_truststores(&files::read(&ca_dir.join(SWITCHED))?)?;
        files::remove(&ca_dir.join(SWITCHED))
    }

    /// Replaces the directory's own CAs in each truststore, and keeps any other that somebody has added there.
    fn write_truststores(&self, former: &str) -> Result<(), Failure> {
        let own = [former, &self.trusted(CAS[0])?, &self.trusted(CAS[1])?].join("\n");
        let replaced = Vec::from_iter(own.split_inclusive(END).filter_map(summary).map(|own| own.key));
        let of_clients = self.manifest.folders().map(|folder| (self.dir.join(folder), CAS[0]));
        let of_brokers = self.manifest.nodes.iter().map(|node| (self.dir.join(&node.folder), CAS[1]));
        for (dir, name) in of_clients.chain(of_brokers).chain([(self.dir.clone(), CAS[0])]) {
            let file = format!("{name}.pem");
            let earlier = files::read(&dir.join(&file)).unwrap_or_default();
            let is_foreign = |block: &&str| summary(block).is_some_and(|own| !replaced.contains(&own.key));
            let blocks = earlier.split_inclusive(END).filter(is_foreign);
            let others: String = blocks.flat_map(|block| ["\n", block.trim(), "\n"]).collect();
            files::write(&dir, &file, &(self.trusted(name)? + &others))?;
        }
        Ok(())
    }
}
