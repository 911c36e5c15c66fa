//! The files of an incremental export in a local directory. Each round lists them again.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
};

use tidemark_client::Position;
use tidemark_store::sync_folder;
use tidemark_table::{Part, next_cursor_of};

use super::{
    draft::{Draft, create_directory, failed, parent},
    files::{Files, OWN_FOLDER, Place, Published, Settings, partition_and_start},
};
use crate::failure::Failure;

pub struct LocalFiles {
    root: PathBuf,
    own: PathBuf,
}

impl LocalFiles {
    pub fn open(root: &Path) -> Result<Self, Failure> {
        let own = root.join(OWN_FOLDER);
        create_directory(&own).map_err(failed(root))?;
        Draft::delete_abandoned(&own);
        Ok(Self { root: root.to_owned(), own })
    }

    fn position_after(&self, place: Place<'_>) -> Result<Position, Failure> {
        let path = self.path(&place.name());
        place.end(next_cursor_of(&File::open(&path).map_err(failed(&path))?), &path)
    }
}

impl Files for LocalFiles {
    type Draft = Draft;

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn draft(&self) -> Result<Draft, Failure> {
        Draft::create(&self.own).map_err(failed(&self.own))
    }

    async fn settings(&mut self) -> Result<(u64, Option<Settings>), Failure> {
        let newest = names_in(&self.own)?.iter().filter_map(|name| Settings::number(name)).max();
        let Some(number) = newest else { return Ok((0, None)) };
        let path = self.path(&Settings::name(number));
        Ok((number, Some(Settings::parse(&fs::read(&path).map_err(failed(&path))?, &path)?)))
    }

    async fn add_settings(&mut self, number: u64, settings: &Settings) -> Result<bool, Failure> {
        let (mut draft, path) = (self.draft()?, self.path(&Settings::name(number)));
        draft.write_all(&settings.to_json()?).and_then(|()| draft.publish(&path)).map_err(failed(&path))
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>, Failure> {
        fs::read(self.path(name)).map_err(failed(&self.path(name)))
    }

    async fn add(&self, name: &str, content: Vec<u8>) -> Result<(), Failure> {
        let mut draft = self.draft()?;
        let path = self.path(name);
        draft.write_all(&content).and_then(|()| draft.publish(&path)).map(drop).map_err(failed(&path))
    }

    async fn positions(&self, folder: &str, _: &[Part]) -> Result<BTreeMap<i32, Position>, Failure> {
        let directory = self.path(folder);
        let mut places: Vec<_> = names_in(&directory)?.iter().filter_map(|name| partition_and_start(name)).collect();
        if !places.is_empty() {
            // A file of an export that was killed may not be durable yet, and the next one must not outlive it.
            sync_folder(&directory).map_err(failed(&directory))?;
        }
        places.sort_unstable();
        let last: BTreeMap<i32, i64> = places.into_iter().collect();
        last.into_iter()
            .map(|(partition, start)| Ok((partition, self.position_after(Place { folder, partition, start })?)))
            .collect()
    }

    async fn is_recreated(&self, folder: &str) -> Result<bool, Failure> {
        let directory = self.path(folder);
        Ok(!directory.exists() && names_in(parent(&directory)).is_ok_and(|names| !names.is_empty()))
    }

    async fn publish(&self, draft: Draft, place: Place<'_>, _: Position) -> Result<Published, Failure> {
        let path = self.path(&place.name());
        if create_directory(parent(&path)).and_then(|()| draft.publish(&path)).map_err(failed(&path))? {
            return Ok(Published::Own);
        }
        self.position_after(place).map(Published::Other)
    }
}

fn names_in(directory: &Path) -> Result<Vec<String>, Failure> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed(directory))?,
    };
    entries.map(|entry| Ok(entry.map_err(failed(directory))?.file_name().to_string_lossy().into_owned())).collect()
}
