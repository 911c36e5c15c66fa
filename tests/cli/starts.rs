//! A broker starts in the surroundings that machines and containers really have.

use std::fs;

use harness::{Process, eventually, free_ports, http::Http, wait::TIMEOUT};
use rustix::process::Signal;

use super::{broker, command, tidemark, without_broker};

#[test]
fn the_probes_respond_while_a_broker_waits_for_its_cluster() {
    let (home, ports) = (tempfile::tempdir().unwrap(), free_ports(4));
    let voters = format!("1@127.0.0.1:{},2@127.0.0.1:{},3@127.0.0.1:{}", ports[0], ports[1], ports[2]);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], ports[3]));
    let mut server = command(&["server", "--listen", "127.0.0.1:0", "--voters", &voters, "--http"]);
    server.arg(address.to_string()).arg("--data").arg(home.path());
    let _waiting = Process::start(server);
    eventually("the port is open", TIMEOUT, || std::net::TcpStream::connect(address).ok());
    let get = |path| Http::connect(address).get(path);
    assert_eq!((get("/healthy").status, get("/ready").status, get("/v1/streams").status), (200, 503, 503));
    assert!(String::from_utf8(get("/metrics").body).unwrap().contains("\ntidemark_starting 1"));
}

#[test]
fn a_broker_waits_for_its_own_name_and_can_be_stopped_meanwhile() {
    let mut waiting = Process::start(command(&["server", "--no-http", "--listen", "not-yet.invalid:0"]));
    waiting.await_text("trying again");
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.wait(TIMEOUT).code(), Some(0));
}

#[test]
fn a_broker_lives_at_the_root_of_a_file_system_and_survives_a_closed_terminal() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("lost+found")).unwrap();
    fs::write(home.path().join("lost+found/00000000000000000000.log"), "a piece that fsck has found").unwrap();
    let mut broker = broker().data(home.path()).start();
    broker.signal(Signal::HUP);
    tidemark(&broker, &["produce", "t", "1"]).success();
    assert_eq!(broker.terminate().code(), Some(0));
    without_broker(&["log", "verify", home.path().to_str().unwrap()]).success();
}
