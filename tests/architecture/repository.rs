//! Applies the rules to the repository, and checks that each of them can fail.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use super::{rules, tables};

/// Every source file of the repository, relative to its root, with `/`.
fn sources(root: &Path) -> Vec<(String, String)> {
    let (mut out, mut dirs) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(root.join(&dir)).expect("a folder of the repository").flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = dir.join(&name);
            if entry.path().is_dir() {
                if !name.starts_with('.') && name != "target" && name != "node_modules" {
                    dirs.push(path);
                }
            } else if name.ends_with(".rs") {
                let text = std::fs::read_to_string(entry.path()).expect("UTF-8");
                out.push((path.to_string_lossy().replace('\\', "/"), text));
            }
        }
    }
    out.sort();
    out
}

#[test]
fn the_repository_follows_the_layout_rules() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = sources(root);
    assert!(files.len() > 50, "only {} source files found under {}", files.len(), root.display());
    let findings: Vec<_> = files.iter().flat_map(|(path, text)| rules::judge(path, text)).collect();
    assert!(findings.is_empty(), "{} findings\n{}\n", findings.len(), findings.join("\n"));
}

#[test]
fn planted_bugs_are_in_builds_for_tests_only() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let asks = |line: &str| line.contains("os::planted") || line.contains("mod planted;");
    let mut requested = 0;
    for (path, text) in sources(root) {
        if !tables::BROKER.iter().any(|root| path.starts_with(root)) || path.contains("/tests") {
            continue;
        }
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        for (place, line) in lines.iter().enumerate().filter(|(_, line)| asks(line)) {
            let before = &lines[place.saturating_sub(4)..place];
            let guard = r#"#[cfg(any(test, feature = "test-hooks"))]"#;
            assert!(before.contains(&guard), "{path}:{}: put `{guard}` before {line}", place + 1);
            requested += 1;
        }
    }
    assert!(requested > 15, "only {requested} places were found");
    let search = Command::new("grep")
        .args(["-qF", "TIDEMARK_PLANTED", env!("CARGO_BIN_EXE_tidemark")])
        .env("LC_ALL", "C")
        .status();
    assert_eq!(search.expect("grep runs").code(), Some(1), "the binary can have planted bugs");
}

#[test]
fn our_implementations_cannot_omit_a_method() {
    const GUARD: &str = "#[deny(clippy::missing_trait_methods)]";
    let mut files = sources(Path::new(env!("CARGO_MANIFEST_DIR")));
    files.retain(|(path, _)| !path.contains("/tests") && !tables::TEST_DOUBLES.iter().any(|own| path.starts_with(own)));
    let declared = files.iter().flat_map(|(_, text)| text.split("\npub trait ").skip(1));
    let has_default = |body: &&str| {
        let mut lines = body.lines().skip(1).take_while(|line| *line != "}");
        !body.lines().next().unwrap().ends_with("{}") && lines.any(|line| line == "    }" || line.ends_with(" {}"))
    };
    let mut traits: Vec<_> =
        declared.filter(has_default).filter_map(|body| body.split([':', ' ', '<']).next()).collect();
    traits.retain(|name| !tables::TRAITS_WITH_REAL_DEFAULTS.contains(name));
    assert!(traits.contains(&"LocalBroker"), "{traits:?}");
    for (path, text) in &files {
        let lines: Vec<&str> = text.lines().collect();
        for (place, line) in lines.iter().enumerate().filter(|(_, line)| line.starts_with("impl")) {
            let name = line.split_once(" for ").and_then(|(head, _)| head.rsplit([' ', ':']).next());
            let is_guarded = name.is_none_or(|name| !traits.contains(&name)) || lines[place - 1] == GUARD;
            assert!(is_guarded, "{path}:{}: put `{GUARD}` before `{line}`", place + 1);
        }
    }
}

#[test]
fn new_requests_do_not_rebuild_every_crate() {
    let files = sources(Path::new(env!("CARGO_MANIFEST_DIR")));
    let texts = files.iter().filter(|(path, _)| path.starts_with("client/wire/")).map(|(_, text)| text);
    let tables = texts.flat_map(|text| text.split("\nexchanges! {").skip(1).filter_map(|rest| rest.split('}').next()));
    let count: usize = tables.map(|table| table.matches("=>").count()).sum();
    assert_eq!(count, tables::REQUESTS_IN_WIRE, "declare a new request in client/messages");
}

#[test]
fn manifests_follow_the_allowed_package_dependencies() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (folder, allowed) in tables::PACKAGES {
        let text = std::fs::read_to_string(root.join(folder).join("Cargo.toml")).expect("a package's manifest");
        let findings = rules::judge_manifest(folder, &text, allowed);
        assert!(findings.is_empty(), "{}", findings.join("\n"));
    }
}

#[test]
fn every_exception_is_still_needed() {
    let files = sources(Path::new(env!("CARGO_MANIFEST_DIR")));
    for (file, path, _) in tables::EXCEPTIONS {
        let text = files.iter().find(|(name, _)| name == file).map(|(_, text)| text.as_str());
        let used =
            text.is_some_and(|text| rules::resolved_paths(file, text).iter().any(|found| rules::covers(path, found)));
        assert!(
            used,
            "tests/architecture/tables.rs excepts {file} → {path}, which is not there any more: remove the row"
        );
    }
}

/// Each rule must be able to fail: a source that breaks it, and the words that the finding must have.
#[test]
fn each_rule_finds_what_it_forbids() {
    let broken: &[(&str, &str, &str)] = &[
        (
            "server/storage/src/log/x.rs",
            "//! x\nuse crate::{os::clock, partition::Partition};",
            "x.rs:2: `log` must not import `partition`",
        ),
        (
            "server/storage/src/log/x.rs",
            "//! x\nfn f() {\n    crate::api::dispatch();\n}",
            "x.rs:3: `log` must not import `api`",
        ),
        ("server/storage/src/os/x.rs", "//! x\nuse super::super::journal::Lsn;", "`os` must not import `journal`"),
        ("server/src/api/x.rs", "//! x\nuse crate::os::disk::SharedDisk;", "`api` must not import `os::disk`"),
        ("server/src/net/x.rs", "//! x\nuse crate::log::Log;", "`net` must not import `log`"),
        ("server/src/attic/x.rs", "//! x\nuse crate::os::clock;", "`attic` is not in the table"),
        ("bridge-http/src/rest/x.rs", "//! x\nuse crate::streams::produce;", "`rest` must not import `streams`"),
        ("bridge-http/src/http/x.rs", "//! x\nuse crate::BridgeConfig;", "`http` must not import `config`"),
        ("bridge-http/src/attic.rs", "//! x", "`attic` is not in the table"),
        ("mirror/src/relay/x.rs", "//! x\nuse super::super::flow::run;", "`relay` must not import `flow`"),
        ("client/src/admin/x.rs", "//! x\nuse crate::Producer;", "`admin` must not import `producer`"),
        ("src/topic/x.rs", "//! x\nuse crate::server::Server;", "`topic` must not import `server`"),
        (
            "bridge-http/gateway/src/x.rs",
            "//! x\nuse tidemark_bridge_http::serve;",
            "must not import `tidemark_bridge_http`",
        ),
        ("server/src/api/x.rs", "//! x\nuse tidemark_client::Producer;", "must not import `tidemark_client`"),
        ("bridge-http/src/x.rs", "//! x\nuse tidemark_server::node;", "must not import `tidemark_server`"),
        ("client/record/src/x.rs", "//! x\nuse tidemark_client::wire;", "must not import `tidemark_client`"),
        ("server/storage/src/log/x.rs", "//! x\nuse kafka_protocol::messages;", "`kafka_protocol` is confined"),
        ("server/storage/src/partition/x.rs", "//! x\nuse openraft as raft;", "`openraft` is confined"),
        ("server/storage/src/log/x.rs", "//! x\nfn f() { memmap2::Mmap::map(); }", "`memmap2` is confined"),
        ("server/storage/src/log/x.rs", "//! x\nfn f() { crc32c::crc32c(b\"\"); }", "`crc32c` is confined"),
        ("server/src/net/x.rs", "//! x\nuse axum::Router;", "`axum` is confined"),
        ("server/storage/src/journal/x.rs", "//! x\nuse tokio::sync::mpsc;", "`tokio` must not be known"),
        ("server/storage/src/log/x.rs", "// x\nfn f() {}", "x.rs:1: the first line must be `//!`"),
        ("server/storage/src/log/mod.rs", "//! x\nmod a;\npub struct B;", "mod.rs:3: a `mod.rs` holds only docs"),
        (
            "server/storage/src/log/mod.rs",
            "//! x\n#[derive(Debug)]\nenum B { C }",
            "mod.rs:3: a `mod.rs` holds only docs",
        ),
        ("server/storage/src/log/util.rs", "//! x", "the name `util` says nothing"),
        ("server/src/common/x.rs", "//! x", "the name `common` says nothing"),
        ("server/storage/src/log/x.rs", "//! x\nmod type_manager {}", "the name `type_manager` says nothing"),
    ];
    for (path, text, expected) in broken {
        let findings = rules::judge(path, text);
        assert!(findings.iter().any(|finding| finding.contains(expected)), "{path}: {text}\nfound {findings:?}");
    }
    let long = format!("//! x\n{}", "fn f() {}\n".repeat(600));
    assert!(rules::judge("server/storage/src/log/x.rs", &long)[0].contains("601 production lines"));
    let manifest = "[dependencies]\ntidemark-server.workspace = true\n[dev-dependencies]\ntempfile = \"3\"\n";
    assert!(rules::judge_manifest("mirror", manifest, &["tidemark-client"])[0].contains("tidemark-server"));
}

#[test]
fn allowed_code_has_no_findings() {
    let long_tests = format!("//! x\n#[cfg(test)]\nmod tests {{\n{}}}\n", "fn f() {}\n".repeat(700));
    let fine: &[(&str, &str)] = &[
        (
            "server/storage/src/log/x.rs",
            "//! crate::api\n// use crate::api;\nconst A: &str = \"crate::api\";\nconst B: &str = r#\"crate::\"api\"#;",
        ),
        (
            "server/storage/src/log/x.rs",
            "//! x\nfn f<'a>(c: char) -> bool { c == '\"' || c == '\\'' }\nuse crate::os::disk;",
        ),
        ("server/storage/src/log/x.rs", "//! x\n#[cfg(test)]\nmod tests {\n    use crate::partition::Partition;\n}"),
        ("server/storage/src/log/tests.rs", "//! x\nuse crate::partition::Partition;"),
        (
            "server/storage/src/log/mod.rs",
            "//! x\n#![allow(x)]\n#[cfg(test)]\nmod tests;\npub(crate) mod a;\npub use a::{B, c::D};",
        ),
        ("server/storage/src/raft/x.rs", "//! x\nuse openraft::Raft;\nuse super::super::log::Log;"),
        ("server/src/api/x.rs", "//! x\nuse tidemark_wire::shape;\nuse tidemark_record::BatchHeader;"),
        ("mirror/src/relay/x.rs", "//! x\nuse tidemark_client::Producer;"),
        ("server/src/config/x.rs", "//! x\nfn f() { settings.tidemark_value::<u32>(KEY); }"),
        ("server/storage/src/log/x.rs", &long_tests),
    ];
    for (path, text) in fine {
        assert_eq!(rules::judge(path, text), Vec::<String>::new(), "{text}");
    }
}
