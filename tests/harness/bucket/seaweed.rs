//! One SeaweedFS on loopback for all tests of a process.

use std::{
    ffi::OsString,
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    process::{Child, Command, Stdio},
    sync::LazyLock,
};

use super::Bucket;
use crate::{block_on, free_ports, until};

pub(super) const BUCKET: &str = "tests";
pub(super) const REGION: &str = "us-east-1";
pub(super) const KEY_ID: &str = "testkey";
pub(super) const SECRET: &str = "testsecret123";

/// A static is never dropped. So this script ends the server when its input closes, however the tests end.
const SUPERVISOR: &str = r#"trap '' INT; "$@" & read -r _; kill -KILL $!; wait; rm -rf "$0" $SOCKETS"#;
const OPTIONS: &str = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -s3 -s3.port.iceberg=0 \
    -master.volumeSizeLimitMB=8192 -volume.max=100 -volume.minFreeSpace=100MiB -filer.localSocket=filer.sock \
    -s3.localSocket=s3.sock";

static SERVER: LazyLock<(SocketAddr, Child)> = LazyLock::new(start);

pub(super) fn program() -> Option<OsString> {
    std::env::var_os("TIDEMARK_TEST_WEED").filter(|program| !program.is_empty())
}

/// Returns the address of the S3 port. The first call starts the server.
pub(super) fn address() -> SocketAddr {
    // The start uses a runtime, and the caller may be inside of another.
    std::thread::spawn(|| SERVER.0).join().expect("SeaweedFS starts")
}

fn start() -> (SocketAddr, Child) {
    let program = program().expect("TIDEMARK_TEST_WEED names the program `weed`; `.ci/run buckets` installs it");
    let (directory, ports) = (tempfile::tempdir().unwrap().keep(), free_ports(8));
    let (address, log) = (SocketAddr::from((Ipv4Addr::LOCALHOST, ports[0])), directory.join("log"));
    let bucket = Bucket::at(address);
    let mut command = bucket.configure(Command::new("sh"));
    command.args(["-c", SUPERVISOR]).arg(&directory).arg(program).args(OPTIONS.split(' '));
    let mut sockets = String::new();
    for (service, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        command.args([format!("-{service}.port={}", ports[0]), format!("-{service}.port.grpc={}", ports[1])]);
        sockets += &format!(" /tmp/seaweedfs-{service}-grpc-{}.sock", ports[1]);
    }
    command.current_dir(&directory).env("TMPDIR", &directory).env("SOCKETS", sockets);
    // By default a new bucket gets seven volumes, which delays the start.
    command.env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
    let child =
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap();
    // The first write creates the bucket. SeaweedFS then holds further ones back until it has run for 15 seconds.
    let stores = |name| block_on(bucket.store().put(name, "ready".into())).is_ok();
    let ready = || until("SeaweedFS stores objects", || ["first", "second", "third"].into_iter().all(stores));
    assert!(std::panic::catch_unwind(ready).is_ok(), "{}", fs::read_to_string(log).unwrap());
    (address, child)
}
