//! `tidemark device import`.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal, Read},
    path::PathBuf,
};

use clap::Args;
use serde_json::{Value, json};
use tidemark_devices::{check_device_id, generate_password};
use tidemark_table::{CsvInput, CsvOptions};

use super::registry::{Access, Registry, id};
use crate::{
    failure::Failure,
    output,
    progress::{self, Unit},
};

const EXAMPLES: &str = "\
Examples:
  tidemark device import acme devices.csv > passwords.csv
  tidemark device import acme devices.csv --skip-existing

The first line names the columns: id, and any of password, auth-id, via, enabled and ext.NAME. A device without a \
password gets one, which goes to stdout as CSV. The whole file is checked before the first device is added.

With --json:
  {\"tenant\":\"acme\",\"device\":\"pump-1\",\"user\":\"pump-1@acme\",\"password\":\"3f9c…\"}";
const FILE_BYTES_MAX: u64 = 64 << 20;
const ROW_BYTES_MAX: usize = 8 << 10;

/// The devices in one request. The broker needs about 50 ms for each password in the file.
const BATCH: usize = 50;

/// Registers the devices of a CSV file
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Import {
    /// The tenant's id
    #[arg(value_parser = id)]
    tenant: String,
    /// The file, or - for stdin
    file: PathBuf,
    /// Leave the devices that exist as they are, instead of refusing the file
    #[arg(long)]
    skip_existing: bool,
    /// The character between cells, if the file does not show it
    #[arg(long, value_name = "CHAR")]
    separator: Option<String>,
    /// The number of the line with the names of the columns, if it is not the first
    #[arg(long, value_name = "N")]
    header_line: Option<String>,
    /// utf-8 or windows-1252
    #[arg(long, value_name = "NAME")]
    charset: Option<String>,
    /// skip or keep a last row that begins with a word such as Total [default: skip]
    #[arg(long, value_name = "WHAT")]
    totals: Option<String>,
    /// apply a later row with the names of columns, or take it as data [default: apply]
    #[arg(long, value_name = "WHAT")]
    later_headers: Option<String>,
    #[command(flatten)]
    access: Access,
}

struct Row {
    id: String,
    auth_id: String,
    generated: Option<String>,
    entry: Value,
}

/// A user name cannot have a colon, which ids such as MAC addresses do.
pub(super) fn auth_id(device: &str) -> String {
    device.replace(':', "-")
}

pub(super) fn password_credential(auth_id: &str, secret: Value) -> Value {
    let mut credential = json!({"type": "hashed-password", "auth-id": auth_id});
    credential["secrets"] = vec![secret].into();
    credential
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Id,
    AuthId,
    Password,
    Via,
    Enabled,
    Extension,
}

impl Column {
    fn named(name: &str) -> Option<Self> {
        match &*name.to_lowercase().replace([' ', '_'], "-") {
            "id" | "device" | "device-id" => Some(Self::Id),
            "auth-id" => Some(Self::AuthId),
            "password" => Some(Self::Password),
            "via" => Some(Self::Via),
            "enabled" => Some(Self::Enabled),
            other => other.starts_with("ext.").then_some(Self::Extension),
        }
    }
}

/// Whether a row has the name of the id's column. `device` is too likely a real id, and `ID` can be a country in a
/// column of the user's own, so that counts only beside other names.
fn is_header(cells: &Value) -> bool {
    let named = |text: &str| Column::named(text).filter(|_| !text.eq_ignore_ascii_case("device"));
    let cells = cells.as_object().into_iter().flatten();
    let texts = cells.filter_map(|(column, cell)| Some((column, cell.as_str()?.trim())));
    let names: Vec<_> =
        texts.filter(|(_, text)| !text.is_empty()).map(|(column, text)| (column, named(text))).collect();
    let has_only_names = names.iter().all(|(_, name)| name.is_some());
    names.iter().any(|(column, name)| {
        *name == Some(Column::Id) && (has_only_names || Column::named(column) != Some(Column::Extension))
    })
}

impl Row {
    fn read(cells: &Value) -> Result<Self, String> {
        let mut device = json!({});
        let (mut id, mut login, mut password) = (None, "", "");
        for (column, exact) in
            cells.as_object().into_iter().flatten().map(|(column, cell)| (column, cell.as_str().unwrap_or_default()))
        {
            let text = exact.trim();
            match Column::named(column) {
                Some(Column::Id) if id.is_none() => id = Some(text),
                Some(Column::AuthId) => login = text,
                Some(Column::Password) if text.is_empty() || text == exact => password = text,
                Some(Column::Password) => {
                    return Err("the password begins or ends with a space; remove that".to_owned());
                }
                Some(Column::Via | Column::Enabled | Column::Extension) if text.is_empty() => {}
                Some(Column::Via) => device["via"] = text.split([' ', ',', ';']).filter(|id| !id.is_empty()).collect(),
                Some(Column::Enabled) => {
                    device["enabled"] = match &*text.to_lowercase() {
                        "true" | "yes" | "1" => true.into(),
                        "false" | "no" | "0" => false.into(),
                        _ => return Err("enabled must be true or false".to_owned()),
                    }
                }
                Some(Column::Extension) => device["ext"][&column["ext.".len()..]] = text.into(),
                _ => {
                    return Err(format!(
                        "the column {column:.40?} is unknown; the first line names id, and any of password, auth-id, via, enabled and ext.NAME"
                    ));
                }
            }
        }
        let id = id.ok_or("the file has no column id")?;
        check_device_id(id).map_err(|error| error.text)?;
        let auth_id = if login.is_empty() { auth_id(id) } else { login.to_owned() };
        let (generated, secret) =
            password.is_empty().then(generate_password).transpose().map_err(|error| error.text)?.unzip();
        let credential = password_credential(&auth_id, secret.unwrap_or_else(|| json!({"pwd-plain": password})));
        Ok(Self {
            entry: json!({"id": id, "device": device, "credentials": [credential]}),
            id: id.to_owned(),
            auth_id,
            generated,
        })
    }
}

impl Import {
    fn read(&self) -> Result<Vec<Row>, String> {
        #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
        let file = std::fs::File::open(if self.file.as_os_str() == "-" { "/dev/stdin".as_ref() } else { &*self.file });
        let (mut bytes, mut options) = (Vec::new(), CsvOptions::new(|name| format!("--{}", name.replace('_', "-"))));
        if file.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)).map_err(|cause| cause.to_string())?
            as u64
            == FILE_BYTES_MAX
        {
            return Err("the file has 64 MiB or more; split it".to_owned());
        }
        for (name, value) in [
            ("text_columns", Some("*")),
            ("separator", self.separator.as_deref()),
            ("header_line", self.header_line.as_deref()),
            ("charset", self.charset.as_deref()),
            ("totals", self.totals.as_deref()),
            ("later_headers", self.later_headers.as_deref()),
        ] {
            value.map(|value| options.set(name, value)).transpose().map_err(|cause| cause.0)?;
        }
        let (mut input, mut rows, mut lines) = (CsvInput::new(options, ROW_BYTES_MAX), Vec::new(), BTreeMap::new());
        input.push(&bytes);
        input.finish();
        while let Some((line, row)) = input.next_row().map_err(|cause| cause.0)? {
            let on_line = |cause| format!("line {line}: {cause}");
            let cells = serde_json::from_slice(&row.map_err(on_line)?.value).unwrap_or_default();
            if is_header(&cells) && !self.later_headers.as_ref().is_some_and(|mode| mode.eq_ignore_ascii_case("data")) {
                return Err(format!(
                    "line {line} looks like a second header; split the file there, or add --later-headers data"
                ));
            }
            let row = Row::read(&cells).map_err(on_line)?;
            for name in [format!("id {}", row.id), format!("auth-id {}", row.auth_id)] {
                if let Some(first) = lines.insert(name.clone(), line) {
                    return Err(format!("line {line}: the {name} is also on line {first}"));
                }
            }
            rows.push(row);
        }
        input.notes().iter().for_each(|note| output::note(note));
        if rows.is_empty() {
            Err("the file has no device below the line with the names of its columns".to_owned())
        } else {
            Ok(rows)
        }
    }

    pub(super) fn run(self) -> Result<(), Failure> {
        let mut rows = self.read().map_err(|cause| Failure::new(format!("{}: {cause}", self.file.display())))?;
        let registry = self.access.connect()?;
        let existing = registry.existing(&self.tenant, rows.iter().map(|row| row.id.clone()).collect())?;
        let skipped: Vec<_> = rows.extract_if(.., |row| existing.contains(&row.id)).collect();
        if let Some(first) = skipped.first().filter(|_| !self.skip_existing) {
            return Err(Failure::new(format!(
                "the tenant already has {} of the devices, such as {}, so none was added",
                skipped.len(),
                first.id
            ))
            .next("add --skip-existing to add the others"));
        }
        let send = |rows: &[Row], check| {
            registry.call(
                "POST",
                ["imports", &self.tenant, ""],
                &[("check", check)],
                &rows.iter().map(|row| row.entry.clone()).collect(),
            )
        };
        rows.chunks(BATCH).try_for_each(|rows| send(rows, Some("true")).map(drop))?;
        if !registry.json && rows.iter().any(|row| row.generated.is_some()) {
            output::print_line("id,auth-id,password")?;
        }
        let bar = progress::bar(io::stderr().is_terminal(), Some(rows.len() as u64), Unit::Records);
        for (done, batch) in rows.chunks(BATCH).enumerate() {
            let stopped = format!(
                "the first {} devices were added, and the {} from {} on may have been; --skip-existing continues, and `tidemark device password` replaces a password that was not printed",
                done * BATCH,
                batch.len(),
                batch[0].id
            );
            send(batch, None).map_err(|failure| failure.next(stopped))?;
            bar.suspend(|| batch.iter().try_for_each(|row| self.print(&registry, row)))?;
            bar.inc(batch.len() as u64);
        }
        bar.finish_and_clear();
        output::note(&format!("{} devices added, and {} skipped because they exist", rows.len(), skipped.len()));
        Ok(())
    }

    fn print(&self, registry: &Registry, Row { id, auth_id, generated, .. }: &Row) -> io::Result<()> {
        let line = json!({"tenant": self.tenant, "device": id, "user": format!("{auth_id}@{}", self.tenant), "password": generated});
        match generated {
            None if !registry.json => Ok(()),
            _ => output::result(
                registry.json,
                &line,
                &format!("{id},{auth_id},{}", generated.as_deref().unwrap_or_default()),
            ),
        }
    }
}
