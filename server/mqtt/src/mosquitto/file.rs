//! The lines of a `mosquitto.conf` and of the files that it includes, and what has become of each.

use std::{
    cell::RefCell,
    fmt::Display,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use super::keys::{self, Effect, Scope};
use crate::policy::{lines, read_text};

/// What the broker does with a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// It has the effect that it has in Mosquitto.
    Applied,
    /// It is ignored, which loses no message and lets nobody in.
    Harmless,
    /// It is invalid or unsafe to ignore, so the broker does not start.
    Refused,
}

/// The result for one line. It lacks the value, which may be a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The file and the number of the line.
    pub place: String,
    /// The first word of the line.
    pub key: String,
    /// What the broker does with it.
    pub class: Class,
    /// The reason or a remark, or nothing.
    pub note: String,
}

pub(super) struct Line {
    pub place: String,
    pub key: String,
    pub value: String,
    outcome: RefCell<Option<(Class, String)>>,
}

impl Line {
    pub fn mark(&self, class: Class, note: impl Display) {
        let mut outcome = self.outcome.borrow_mut();
        *outcome = outcome.take().max(Some((class, note.to_string())));
    }

    /// Returns `None`, so that the other lines are still checked.
    pub fn refuse<T>(&self, cause: impl Display) -> Option<T> {
        self.mark(Class::Refused, cause);
        None
    }

    /// Mosquitto ignores what follows a number or a keyword.
    pub fn word(&self) -> String {
        self.value.split_whitespace().next().unwrap_or_default().to_ascii_lowercase()
    }

    pub fn number<T: TryFrom<i64>>(&self, range: RangeInclusive<i64>) -> Option<T> {
        let number = self.word().parse().ok().filter(|number| range.contains(number));
        number
            .or_else(|| self.refuse(format!("the value must be a number from {} to {}", range.start(), range.end())))?
            .try_into()
            .ok()
    }

    pub fn finding(&self) -> Finding {
        let unused = || (Class::Harmless, "it has no effect together with the other lines".to_owned());
        let (class, note) = self.outcome.borrow().clone().unwrap_or_else(unused);
        // A line without a key may be a part of a secret.
        let is_key =
            self.key.len() <= 40 && self.key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        Finding { place: self.place.clone(), key: if is_key { &self.key } else { "?" }.to_owned(), class, note }
    }
}

pub(super) fn parse(origin: &dyn Display, text: &str) -> Vec<Line> {
    let line = |(number, line): (usize, &str)| {
        let (key, value) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let key = key.to_ascii_lowercase();
        let key = keys::ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, key)| (*key).to_owned());
        Line { place: format!("{origin}:{number}"), key, value: value.trim().to_owned(), outcome: RefCell::default() }
    };
    lines(text).map(line).collect()
}

/// Reads the main file, and puts the lines of each `include_dir` behind that line.
pub(super) fn read(path: &Path) -> Result<Vec<Line>, String> {
    let mut all = Vec::new();
    for line in parse(&path.display(), &read_text(path)?) {
        let mut included = Vec::new();
        if line.key == "include_dir" {
            included =
                include(Path::new(&line.value)).map_err(|cause| line.mark(Class::Refused, cause)).unwrap_or_default();
            line.mark(Class::Applied, "");
        }
        for nested in included.iter().filter(|one| one.key == "include_dir") {
            nested.mark(Class::Harmless, "as in Mosquitto, only the main file can include others");
        }
        all.extend([line].into_iter().chain(included));
    }
    Ok(all)
}

fn include(directory: &Path) -> Result<Vec<Line>, String> {
    let listed = directory.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = listed.map_err(|cause| format!("{} cannot be read: {cause}", directory.display()))?;
    files.retain(|file| file.extension().is_some_and(|ending| ending == "conf"));
    // Mosquitto puts each capital letter just before its small one.
    files.sort_by_key(|file| {
        Vec::from_iter(file.to_string_lossy().bytes().map(|byte| (byte.to_ascii_lowercase(), byte)))
    });
    let mut all = Vec::new();
    for file in files {
        all.extend(parse(&file.display(), &read_text(&file)?));
    }
    Ok(all)
}

/// Lines that belong together. Reading one marks it as applied.
#[derive(Default, Clone)]
pub(super) struct Section<'a>(pub Vec<&'a Line>);

impl<'a> Section<'a> {
    pub fn has(&self, key: &str) -> bool {
        self.0.iter().any(|line| line.key == key)
    }

    pub fn all(&self, key: &str) -> impl DoubleEndedIterator<Item = &'a Line> {
        self.0.iter().copied().filter(move |line| line.key == key).inspect(|line| line.mark(Class::Applied, ""))
    }

    pub fn line(&self, key: &str) -> Option<&'a Line> {
        let mut all = self.all(key);
        let last = all.next_back()?;
        all.for_each(|line| line.mark(Class::Harmless, format!("{} replaces it", last.place)));
        Some(last)
    }

    pub fn text(&self, key: &str) -> Option<String> {
        Some(self.line(key)?.value.clone())
    }

    pub fn number<T: TryFrom<i64>>(&self, key: &str, range: RangeInclusive<i64>) -> Option<T> {
        self.line(key)?.number(range)
    }

    pub fn choice(&self, key: &str, allowed: &[&'static str]) -> Option<&'static str> {
        let line = self.line(key)?;
        let found = allowed.iter().copied().find(|one| *one == line.word());
        found.or_else(|| line.refuse(format!("the value must be one of {}", allowed.join(", "))))
    }

    pub fn flag(&self, key: &str) -> Option<bool> {
        self.choice(key, &["true", "false", "1", "0"]).map(|word| matches!(word, "true" | "1"))
    }

    pub fn is_set(&self, key: &str) -> bool {
        self.flag(key) == Some(true)
    }

    pub fn needs_tls13(&self, key: &str) -> bool {
        let version = self.choice(key, &["tlsv1.3", "tlsv1.2", "tlsv1.1", "tlsv1"]);
        if matches!(version, Some("tlsv1.1" | "tlsv1")) {
            self.all(key).for_each(|line| line.mark(Class::Applied, "the other side needs at least TLS 1.2"));
        }
        version == Some("tlsv1.3")
    }
}

#[derive(Default)]
pub(super) struct Sections<'a> {
    pub global: Section<'a>,
    /// The first has the lines before any `listener`.
    pub listeners: Vec<Section<'a>>,
    pub bridges: Vec<Section<'a>>,
    /// The line of each plugin, followed by its options.
    pub plugins: Vec<Section<'a>>,
}

impl<'a> Sections<'a> {
    pub fn of(lines: &'a [Line]) -> Self {
        let mut all = Self { listeners: vec![Section::default()], ..Self::default() };
        let is_per_listener = Section(lines.iter().collect()).is_set("per_listener_settings");
        for line in lines {
            match &*line.key {
                "listener" => all.listeners.push(Section::default()),
                "connection" => all.bridges.push(Section::default()),
                "plugin" | "global_plugin" | "plugin_load" => all.plugins.push(Section(vec![line])),
                _ => {}
            }
            all.section_of(line, is_per_listener).into_iter().for_each(|section| section.0.push(line));
        }
        all
    }

    fn section_of(&mut self, line: &Line, is_per_listener: bool) -> Option<&mut Section<'a>> {
        let scope = match keys::effect(&line.key) {
            None if line.key.starts_with("plugin_opt_") || line.key.starts_with("auth_opt_") => {
                return self.plugins.last_mut().or_else(|| line.refuse("no plugin comes before this option"));
            }
            None => return line.refuse("Mosquitto has no such key; a line has a key, a space and a value"),
            Some(Effect::Applied(_)) if line.value.is_empty() => return line.refuse("the value is missing"),
            Some(Effect::Applied(scope)) => Ok(scope),
            Some(Effect::Unsafe(safe, why)) if line.word() != safe => return line.refuse(why),
            Some(Effect::Unsafe(..)) => Err("this value changes nothing"),
            Some(Effect::Harmless(why)) => Err(why),
        };
        match scope.map_err(|why| line.mark(Class::Harmless, why)).ok()? {
            Scope::Security if !is_per_listener => Some(&mut self.global),
            Scope::Global => Some(&mut self.global),
            Scope::Listener | Scope::Security => self.listeners.last_mut(),
            Scope::Bridge => self.bridges.last_mut().or_else(|| line.refuse("no `connection` comes before this line")),
        }
    }
}
