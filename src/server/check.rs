//! `--check`: validates the settings, and shows what becomes of each line of a `mosquitto.conf`.

use serde_json::{Value, json};
use tidemark_mqtt::{Class, Finding};

use crate::{assembly::Settings, failure::Failure, output};

pub(super) fn run(mut settings: Settings, as_json: bool) -> Result<(), Failure> {
    let mut findings = Vec::new();
    let checked = crate::assembly::check(&mut settings, &mut findings);
    let rows = findings.into_iter().map(|Finding { place, key, class, note }| {
        let class = match class {
            Class::Applied => "applied",
            Class::Harmless => "harmless",
            Class::Refused => "refused",
        };
        (json!({"line": place, "key": key, "class": class, "note": note}), [place, key, class.to_owned(), note])
    });
    let mut object = json!({"valid": checked.is_ok()});
    if !as_json {
        output::list(false, ["LINE", "KEY", "CLASS", "NOTE"], rows)?;
    } else if rows.len() > 0 {
        object["lines"] = rows.map(|(row, _)| row).collect::<Value>();
    }
    if checked.is_ok() || object["lines"].is_array() {
        output::result(as_json, &object, "the settings are valid")?;
    }
    checked
}
