//! Takes the commands of a section from the manual, and makes sure that a test runs all of them.

use std::{collections::VecDeque, fmt::Display, fs, path::Path, process::Command};

use harness::{Broker, BrokerOptions, Process};

use crate::{
    program::{CommandOutput, with_input},
    security::fixture::Workspace,
};

/// A section with one of these commands needs a test.
const MOVING: [&str; 17] = [
    "backup restore",
    "cluster balance",
    "cluster drain",
    "cluster recover",
    "cluster replicate",
    "edge invite plant-7 --adopt",
    "edge invite plant-7 --replace",
    "log repair",
    "mirror adopt",
    "mirror promote",
    "mirror resume",
    "mirror reverse",
    "mirror run",
    "partition move",
    "store adopt",
    "store clean",
    "topic restore",
];

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn names_in(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// Returns each heading of a page with the arguments of the commands in its code blocks and numbered steps.
fn sections(page: &str) -> Vec<(String, Vec<String>)> {
    let text = read(&format!("docs/{page}")).replace("\\\n", " ");
    let mut sections = Vec::<(String, Vec<String>)>::new();
    for paragraph in text.split("\n\n") {
        let commands: Vec<&str> = if paragraph.starts_with('#') {
            sections.push((paragraph.trim_start_matches(['#', ' ']).to_owned(), Vec::new()));
            continue;
        } else if paragraph.starts_with("    ") {
            paragraph.lines().map(|line| line.split("  #").next().unwrap()).collect()
        } else if paragraph.starts_with("1. ") {
            paragraph.split('`').skip(1).step_by(2).collect()
        } else {
            continue;
        };
        let own = commands.iter().filter_map(|command| command.trim().strip_prefix("tidemark "));
        sections.last_mut().unwrap().1.extend(own.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
    }
    sections
}

/// The commands of a section that have not run yet.
pub struct Recipe {
    commands: VecDeque<String>,
    replacements: Vec<(String, String)>,
    pub workspace: Workspace,
    pub environment: Vec<(&'static str, String)>,
}

impl Recipe {
    pub fn of(page: &str, heading: &str) -> Self {
        let mut recipe = Self {
            commands: VecDeque::new(),
            replacements: Vec::new(),
            workspace: Workspace::new(),
            environment: Vec::new(),
        };
        recipe.add(page, heading);
        recipe
    }

    /// Continues with another section, in the same working directory.
    pub fn add(&mut self, page: &str, heading: &str) {
        let (_, commands) =
            sections(page).into_iter().find(|(own, _)| own == heading).expect("the page has this heading");
        self.commands.extend(commands);
    }

    /// Replaces an address or a secret in all further commands.
    pub fn fill_in(&mut self, placeholder: &str, value: impl Display) {
        self.replacements.insert(0, (placeholder.to_owned(), value.to_string()));
    }

    /// Returns the arguments of the next command, which must begin with `start`.
    #[track_caller]
    pub fn take(&mut self, start: &str) -> Vec<String> {
        let mut line = self.commands.pop_front().expect("the recipe has another command");
        assert!(line.starts_with(start), "the recipe continues with `{line}`, and its test with `{start}`");
        for (placeholder, value) in &self.replacements {
            line = line.replace(placeholder, value);
        }
        shlex::split(&line).unwrap()
    }

    fn command(&self, arguments: &[String]) -> Command {
        let mut command = self.workspace.command("");
        command.args(arguments).envs(self.environment.clone());
        command
    }

    #[track_caller]
    pub fn attempt(&self, bootstrap: impl Display, arguments: &[String]) -> CommandOutput {
        let mut command = self.command(arguments);
        command.env("TIDEMARK_BOOTSTRAP", bootstrap.to_string());
        with_input(command, "")
    }

    /// Runs the next command, which must succeed, and returns its stdout.
    #[track_caller]
    pub fn run(&mut self, broker: &Broker, start: &str) -> String {
        let arguments = self.take(start);
        self.attempt(broker.kafka(), &arguments).success()
    }

    #[track_caller]
    pub fn run_rest(&mut self, broker: &Broker) {
        while !self.commands.is_empty() {
            self.run(broker, "");
        }
    }

    /// Starts the next command, which keeps running.
    #[track_caller]
    pub fn start(&mut self, start: &str) -> Process {
        let arguments = self.take(start);
        Process::start(self.command(&arguments))
    }

    /// Adds the arguments of the next command, `tidemark server`, to the options of a broker.
    #[track_caller]
    pub fn server(&mut self, mut options: BrokerOptions) -> BrokerOptions {
        let mut arguments = self.take("server").into_iter().skip(1);
        while let Some(argument) = arguments.next() {
            options = match argument.as_str() {
                "--listen" => options.listen(arguments.next().unwrap().parse().unwrap()),
                "--data" => options.data(self.workspace.path(&arguments.next().unwrap())),
                _ => options.argument(&argument),
            };
        }
        self.environment.iter().fold(options, |options, (name, value)| options.environment(name, value))
    }
}

impl Drop for Recipe {
    fn drop(&mut self) {
        assert!(std::thread::panicking() || self.commands.is_empty(), "the test has not run {:?}", self.commands);
    }
}

#[test]
fn every_recipe_that_moves_or_restores_records_has_a_test() {
    let folder = "tests/history/recipes";
    let tests: String = names_in(folder).iter().map(|name| read(&format!("{folder}/{name}"))).collect();
    let mut untested = Vec::new();
    for page in names_in("docs").into_iter().filter(|name| name.ends_with(".md")) {
        for (heading, commands) in sections(&page) {
            let moves = commands.iter().any(|command| MOVING.iter().any(|start| command.starts_with(start)));
            let arguments = format!("({page:?}, {heading:?})");
            if moves && !tests.contains(&arguments) {
                untested.push(arguments);
            }
        }
    }
    assert!(untested.is_empty(), "add a test to {folder} for each of {untested:?}");
}
