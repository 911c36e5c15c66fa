//! Checks the conventions over all commands.

use clap::{Arg, Command, CommandFactory};

use super::{conventions::VERBS, examples, with_help};
use crate::command::Cli;

/// Fails with all commands for which `problem` returns something.
fn check(program: &Command, problem: impl Fn(&str, &Command) -> Option<String>) {
    let (mut open, mut found) = (vec![(String::new(), program)], Vec::new());
    while let Some((name, command)) = open.pop() {
        open.extend(command.get_subcommands().map(|below| (format!("{name} {}", below.get_name()), below)));
        if !command.has_subcommands() {
            found.extend(problem(name.trim(), command).map(|problem| format!("{name}: {problem}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

fn option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|one| one.get_long() == Some(name) || one.get_all_aliases().is_some_and(|all| all.contains(&name)))
}

fn help(command: &Command) -> String {
    command.get_after_help().map(ToString::to_string).unwrap_or_default()
}

#[test]
fn the_command_definitions_are_consistent() {
    with_help().debug_assert();
}

#[test]
fn each_action_has_one_verb() {
    // These two change the members of a cluster; `cluster delete` would seem to end it.
    check(&with_help(), |name, command| {
        let (verb, _) = VERBS.iter().find(|(_, other)| *other == command.get_name())?;
        (!["cluster add", "cluster remove"].contains(&name)).then(|| format!("call it {verb}"))
    });
}

#[test]
fn a_preview_is_called_dry_run_and_yes_carries_out_a_plan() {
    check(&with_help(), |name, command| {
        let help = |one: &Arg| one.get_help().map(ToString::to_string).unwrap_or_default();
        let previews = |one: &&Arg| {
            ["Only print", "Only check", "Only validate", "Only show"].iter().any(|start| help(one).starts_with(start))
        };
        let misnamed = command.get_arguments().filter(previews).find(|one| option(command, "dry-run") != Some(one));
        // Such a command gets --dry-run, so it must change nothing without --yes.
        let plans = |yes: &Arg| help(yes).contains("only print");
        let forces = command.get_arguments().find(|one| one.get_long() == Some("yes") && !plans(one));
        misnamed.or(forces).map(|one| format!("call {} --dry-run or --force in {name}", one.get_id()))
    });
}

#[test]
fn every_client_command_finds_its_cluster_in_the_same_way() {
    const LOCAL: [&str; 21] = [
        "server",
        "health",
        "completion",
        "cert node",
        "cert client",
        "cert renew",
        "cert rotate",
        "cert describe",
        "backup clean",
        "backup list",
        "backup verify",
        "store check",
        "mirror check",
        "mirror plan",
        "mirror adopt",
        "cluster up",
        "cluster down",
        "cluster add",
        "cluster kill",
        "cluster start",
        "cluster recover",
    ];
    check(&with_help(), |name, command| {
        // A variable cannot say which of two clusters it means. With an address, `cert init` does other work.
        let reads_variables = option(command, "from-config").is_none() && name != "cert init";
        let fits = |long, short, variable: &str| {
            option(command, long).is_some_and(|one| {
                one.get_short() == short && (!reads_variables || one.get_env() == Some(variable.as_ref()))
            })
        };
        let is_client =
            fits("bootstrap", Some('b'), "TIDEMARK_BOOTSTRAP") && fits("client-config", None, "TIDEMARK_CLIENT_CONFIG");
        (is_client == (name.starts_with("log ") || LOCAL.contains(&name)))
            .then(|| "flatten `Bootstrap` into it".to_owned())
    });
}

#[test]
fn every_command_prints_json_and_shows_its_shape() {
    check(&Cli::command(), |name, command| {
        // A completion script is not a result, and `mirror status` reports on a running mirror.
        if option(command, "json").is_none() {
            return (!["completion", "mirror run"].contains(&name)).then(|| "it lacks --json".to_owned());
        }
        let help = help(command);
        let objects: Vec<_> = help.lines().map(str::trim).filter(|line| line.starts_with('{')).collect();
        // For `produce` and `consume`, `--json` selects the format of records.
        if objects.is_empty() && !["produce", "consume"].contains(&name) {
            return Some("its help shows no object".to_owned());
        }
        objects.iter().find_map(|object| {
            serde_json::from_str::<serde_json::Value>(object).err().map(|error| format!("{object}: {error}"))
        })
    });
}

#[test]
fn every_command_has_examples_that_fit_a_terminal_and_parse() {
    let program = with_help();
    check(&program, |name, command| {
        let help = help(command);
        if let Some(long) = help.lines().find(|line| line.starts_with(' ') && line.chars().count() > examples::COLUMNS)
        {
            return Some(format!("this line is too long: {long}"));
        } else if !help.contains(&format!("tidemark {name}")) {
            return Some("it has no example".to_owned());
        }
        help.replace("\\\n      ", "").lines().filter_map(examples::split).find_map(|(example, _)| {
            let words = shlex::split(&example.replace("; tidemark", " && tidemark"))
                .unwrap()
                .into_iter()
                .skip_while(|word| word != "tidemark");
            let words: Vec<_> =
                words.take_while(|word| !["|", "<", ">", "&", "&&", "||"].contains(&word.as_str())).collect();
            let error = program.clone().try_get_matches_from(&words).err().filter(|_| !words.is_empty())?.to_string();
            (!error.contains("cannot read")).then(|| format!("{example}: {error}"))
        })
    });
}
