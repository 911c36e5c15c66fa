//! `--container`: the files of settings and the volumes that were mounted for another image.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use crate::{
    assembly::{OF_MOSQUITTO, Settings},
    failure::Failure,
};

/// Where the images of Apache Kafka, Bitnami, Confluent, Mosquitto and Redpanda read their settings, and where Tidemark's
/// package does. The files of other programs are refused once they are read.
const FILES: [&str; 12] = [
    "/opt/bitnami/kafka/conf/server.properties",
    "/mnt/shared/config/server.properties",
    "/etc/kafka/docker/server.properties",
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/etc/kafka/server.properties",
    "/etc/kafka/kafka.properties",
    "/mosquitto/config/mosquitto.conf",
    "/etc/redpanda/redpanda.yaml",
    "/etc/tidemark/server.properties",
];
/// Where a broker's file under another name must not go unnoticed.
const SEARCHED: [&str; 8] = [
    "/mnt/shared/config",
    "/etc/kafka",
    "/opt/kafka/config",
    "/bitnami/kafka/config",
    "/opt/bitnami/kafka",
    "/mosquitto/config",
    "/etc/mosquitto",
    "/etc/tidemark",
];
const DIRECTORIES: [&str; 5] =
    ["/var/lib/tidemark", "/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/kafka-logs", "/tmp/kraft-combined-logs"];

/// Returns the file to read, unless `--config` has named one. With `--mosquitto-config`, Mosquitto's files are expected.
pub(super) fn file(named: Option<&Path>, has_mosquitto: bool) -> Result<Option<PathBuf>, Failure> {
    let matters = |path: &&str| !(has_mosquitto && path.contains("mosquitto"));
    // A file in a directory that cannot be read must fail the start too.
    let may_exist = |path: &PathBuf| {
        path.symlink_metadata().map_or_else(|error| error.kind() == ErrorKind::PermissionDenied, |_| true)
    };
    let of_bitnami =
        std::env::var_os("KAFKA_MOUNTED_CONF_DIR").map(|directory| Path::new(&directory).join("server.properties"));
    let all =
        std::collections::BTreeSet::from_iter(FILES.into_iter().filter(matters).map(PathBuf::from).chain(of_bitnami));
    let mut found = all.into_iter().filter(|path| Some(&**path) != named).filter(may_exist);
    if named.is_some() {
        found.for_each(
            |path| tracing::warn!(file = %path.display(), "this file is not read, because --config names another"),
        );
        return Ok(None);
    }
    match (found.next(), found.next()) {
        (Some(one), Some(other)) => Err(Failure::new(format!("both {} and {} may have the settings", one.display(), other.display())).next("mount only one, or name it with `server --config FILE`")),
        (None, _) => SEARCHED.into_iter().filter(matters).find_map(|directory| find_other(Path::new(directory), 2)).map_or(Ok(None), |path| {
    Err(Failure::new(format!("{} has settings of a broker, but not the usual name", path.display())).next("read it with `server --config FILE`, or ignore it with `server --config /dev/null`"))
}),
(only, _) => Ok(only.inspect(|path| tracing::info!(file = %path.display(), "the settings come from this file, and variables override them"))),
    }
}

/// Returns a file that sets the ports or the logins of a broker.
fn find_other(path: &Path, depth: u32) -> Option<PathBuf> {
    const OF_KAFKA: [&str; 3] = ["listeners", "authorizer.class.name", "sasl.enabled.mechanisms"];
    if path.extension().is_none_or(|ending| ending != "properties" && ending != "conf") {
        let depth = depth.checked_sub(1)?;
        return path.read_dir().ok()?.flatten().find_map(|entry| find_other(&entry.path(), depth));
    }
    let properties = tidemark_properties::parse(&tidemark_server::os::network::read_file(path).ok()?).ok()?;
    properties
        .iter()
        .any(|one| OF_KAFKA.iter().chain(&OF_MOSQUITTO).any(|key| one.key.eq_ignore_ascii_case(key)))
        .then(|| path.to_owned())
}

/// Returns the first of the usual directories that lies on a volume.
pub(super) fn data_directory() -> &'static str {
    DIRECTORIES
        .into_iter()
        .find(|usual| mount_of(Path::new(usual)).is_some_and(|(mount, _)| mount != "/tmp"))
        .unwrap_or(DIRECTORIES[0])
}

/// Warns if the data lie on no volume. Fails if `file` would lead away from existing records, which happens after an
/// upgrade from a release that has ignored it.
pub(super) fn check_data(settings: &Settings, file: Option<&Path>) -> Result<(), Failure> {
    let (own, usual) = (settings.get("log.dirs").or(settings.get("log.dir")).unwrap_or_default(), data_directory());
    let has_data = |directory| Path::new(directory).join("journal").exists();
    if let Some(file) = file.filter(|_| has_data(usual) && !has_data(own)) {
        let cause =
            format!("the records are in {usual}, but with {} the broker would start empty in {own}", file.display());
        return Err(Failure::new(cause).next(format!("set log.dirs={usual}, or move the records")));
    }
    if mount_of(&std::path::absolute(own).unwrap_or_default()).is_none_or(|(_, kind)| kind == "tmpfs") {
        tracing::warn!("the records will be lost with this container; mount a volume at {own}");
    }
    Ok(())
}

/// Returns the mount point and the file system of a path, unless it is in the container's own.
fn mount_of(path: &Path) -> Option<(String, String)> {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let all = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?.replace("\\040", " "), fields.next()?.to_owned()))
    });
    all.filter(|(mount, _)| mount != "/" && path.starts_with(mount)).max_by_key(|(mount, _)| mount.len())
}
