//! `tidemark server`: messages and exit codes at startup and shutdown.

use super::{broker, without_broker};

#[test]
fn the_banner_says_what_to_try_and_a_signal_stops_it_cleanly() {
    let mut broker = broker().http().start();
    harness::eventually("the banner", std::time::Duration::from_secs(10), || {
        broker.printed().contains("curl").then_some(())
    });
    let printed = broker.printed();
    for part in [" ready in ", "data in /", "tidemark produce", "--bootstrap 127.0.0.1:"] {
        assert!(printed.contains(part), "{part} is missing in\n{printed}");
    }
    assert_eq!(broker.terminate().code(), Some(0));
}

#[test]
fn a_failed_start_gives_the_cause_and_the_next_step() {
    let running = broker().start();
    let (address, data) = (running.kafka().to_string(), running.data().to_string_lossy().into_owned());
    let other = tempfile::tempdir().unwrap();
    let other = other.path().join("data").to_string_lossy().into_owned();
    let port = without_broker(&["server", "--no-http", "--data", &other, "--listen", &address]).error();
    assert!(port.contains(&address) && port.contains("--listen"), "{port}");
    assert!(!std::path::Path::new(&other).exists(), "a port in use must leave the disk alone");
    let dir = without_broker(&["server", "--no-http", "--data", &data, "--listen", "127.0.0.1:0"]).error();
    assert!(dir.contains(&data) && dir.contains("in use"), "{dir}");
    let open = without_broker(&["server", "--no-http", "--data", &other, "--listen", "0.0.0.0:0"]).error();
    assert!(open.contains("--allow-plaintext"), "{open}");
    let options = ["server", "--no-http", "--data", &other, "--listen", "0.0.0.0:0", "--allow-plaintext"];
    let nowhere = without_broker(&options).error();
    assert!(nowhere.contains("--advertise"), "{nowhere}");
    let value = without_broker(&["server", "--set", "num.partitions=many"]).error();
    assert!(value.contains("num.partitions"), "{value}");
    let file = without_broker(&["server", "--config", "/no/such/file"]).error();
    assert!(file.contains("/no/such/file"), "{file}");
}

#[test]
fn unknown_settings_are_named_once_each_and_known_ones_act() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut file, b"# comment\nnum.partitions=3\nmade.up = 1\n").unwrap();
    let path = file.path().to_string_lossy().into_owned();
    let broker = broker().argument("--config").argument(&path).start();
    assert_eq!(broker.printed().matches("made.up").count(), 1, "{}", broker.printed());
    let created = super::tidemark(&broker, &["topic", "create", "t"]).success();
    assert!(created.contains("partitions 3"), "{created}");
}

#[test]
fn help_succeeds_and_wrong_usage_fails() {
    assert!(without_broker(&["--help"]).success().contains("First steps"));
    assert!(without_broker(&["consume", "--help"]).success().contains("--from -1h"));
    assert!(without_broker(&["server", "--bogus"]).error().contains("--bogus"));
}

/// Starts a broker with this settings file.
fn started_with(bytes: &[u8]) -> harness::Broker {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut file, bytes).unwrap();
    let path = file.path().to_string_lossy().into_owned();
    broker().argument("--config").argument(&path).start()
}

#[test]
fn a_file_of_settings_is_read_however_it_was_saved() {
    let text = "num.partitions=3\n# K\u{f6}ln\nauto.create.topics.enable = False\n";
    let latin_1 = |text: &str| text.chars().map(|next| next as u8).collect::<Vec<_>>();
    let utf_16 = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let files: [(&str, Vec<u8>); 5] = [
        ("with a byte-order mark", format!("\u{feff}{text}").into_bytes()),
        ("in Latin-1", latin_1(text)),
        ("in UTF-16", utf_16),
        ("with line ends of old Macs", text.replace('\n', "\r").into_bytes()),
        ("with blanks and colons", text.replace('=', " : ").into_bytes()),
    ];
    for (how, bytes) in files {
        let broker = started_with(&bytes);
        let created = super::tidemark(&broker, &["topic", "create", "t"]).success();
        assert!(created.contains("partitions 3"), "{how}: {created}");
        assert!(!broker.printed().contains("setting is known neither"), "{how}: {}", broker.printed());
    }
}

#[test]
fn a_wrong_value_in_a_file_is_named_with_its_line_and_what_is_allowed() {
    let refused = |line: &str, allowed: &str| {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, format!("# first\r\n\r\n{line}\r\n").as_bytes()).unwrap();
        let path = file.path().to_string_lossy().into_owned();
        let printed = without_broker(&["server", "--no-http", "--config", &path]).error();
        assert!(printed.contains(&format!("{path}, line 3: ")) && printed.contains(allowed), "{line}: {printed}");
    };
    refused("auto.create.topics.enable=maybe", "true or false");
    refused("num.partitions=many", "a whole number");
    refused("broker.id=many", "a whole number");
    refused("log.cleanup.policy=shrink", "compact and delete");
    refused("log.segment.bytes=5", "from 1048576 to");
    refused("tidemark.partitions.max=-1", "from 0 to");
    refused("group.consumer.migration.policy=perhaps", "bidirectional");
    refused("group.consumer.assignors=fair", "uniform and range");
    refused("listeners=OTHER://localhost:1", "PLAINTEXT");
    refused("listeners=0.0.0.0:0", "--allow-plaintext");
    refused(r"log.dirs=C:\users", r"write a literal backslash as \\");
}

#[test]
fn the_levels_of_loggers_change_while_the_broker_runs() {
    let broker = broker().start();
    let reported = |level: &'static str| {
        let request = harness::requests::alter_request((8, "1"), "tidemark_server.net", Some(level));
        assert_eq!(broker.connect().ask(&request, 1).responses[0].error_code, 0);
    };
    drop(broker.connect());
    reported("DEBUG");
    harness::eventually("an event of that level", std::time::Duration::from_secs(10), || {
        drop(broker.connect());
        broker.printed().contains("connection closed").then_some(())
    });
    reported("WARN");
}
