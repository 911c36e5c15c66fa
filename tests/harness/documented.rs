//! Checks a command's `--json` output against the example objects in its help.

use std::{path::Path, process::Command};

use serde_json::Value;

/// The objects whose keys are data and so may vary.
const MAPS: [&str; 3] = ["configs", "labels", "lags"];

/// The example objects in a command's help.
///
/// # Panics
/// Panics if there are none.
pub fn objects(binary: &Path, words: &[&str]) -> Vec<Value> {
    let help = Command::new(binary).args(words).arg("--help").output().expect("the binary");
    let help = String::from_utf8(help.stdout).expect("UTF-8").replace(",\n   ", ",");
    let lines = help.lines().map(str::trim).filter(|line| line.starts_with("{\""));
    let objects: Vec<_> = lines.map(|line| serde_json::from_str(line).expect(line)).collect();
    assert!(!objects.is_empty(), "{words:?} shows no object:\n{help}");
    objects
}

/// Compares every line of a command's `--json` output with its help.
///
/// # Panics
/// Panics if there is no output or an object has a different shape.
pub fn hold(binary: &Path, words: &[&str], printed: &str) {
    let shown = objects(binary, words);
    assert!(!printed.is_empty(), "{words:?} printed nothing");
    for line in printed.lines() {
        let object: Value = serde_json::from_str(line).expect(line);
        assert!(shown.iter().any(|shown| is_like(shown, &object)), "{words:?} printed {line}\nand shows {shown:?}");
    }
}

/// The same fields in the same order, and of the same kinds. A null may stand for anything.
fn is_like(shown: &Value, printed: &Value) -> bool {
    match (shown, printed) {
        (Value::Null, _) | (_, Value::Null) => true,
        (Value::Object(shown), Value::Object(printed)) => {
            let is_field = |((key, shown), (other, printed)): ((&String, &Value), (&String, &Value))| {
                key == other && (MAPS.contains(&key.as_str()) || is_like(shown, printed))
            };
            shown.len() == printed.len() && shown.iter().zip(printed).all(is_field)
        }
        (Value::Array(shown), Value::Array(printed)) => match shown.first() {
            Some(shown) => printed.iter().all(|printed| is_like(shown, printed)),
            None => true,
        },
        (shown, printed) => std::mem::discriminant(shown) == std::mem::discriminant(printed),
    }
}
