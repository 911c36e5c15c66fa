//! The listeners of a `mosquitto.conf`, with their TLS, logins and limits.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use tidemark_tls::{Keystore, Store};
use tokio::sync::Semaphore;

use super::file::{Class, Line, Section, Sections};
use crate::{
    name,
    packet::Version,
    policy::{AclFile, PasswordFile, Policy, Renaming, UserSource, Watched},
};

const DEFAULT_PORT: u16 = 1883;

/// One port.
#[derive(Debug)]
pub struct MosquittoListener {
    /// The line that opens it.
    pub place: String,
    /// The host to bind, or the path of a Unix socket. It is empty for all addresses.
    pub host: String,
    /// The port, or `None` for a Unix socket.
    pub port: Option<u16>,
    /// Its TLS.
    pub tls: Option<ListenerTls>,
    /// Whether it has `protocol websockets`.
    pub is_for_browsers: bool,
    /// The values of `websockets_origin`.
    pub origins: Vec<String>,
    /// What its clients may do.
    pub policy: Arc<Policy>,
}

/// The TLS of a listener. The key of each store is the place of its line.
#[derive(Debug, Clone)]
pub struct ListenerTls {
    /// The certificate and its key.
    pub keystore: Keystore,
    /// The CAs of the clients, if those need a certificate.
    pub truststore: Option<Store>,
    /// The revocation lists for those certificates.
    pub revocations: Option<Store>,
    /// Whether TLS 1.2 is refused.
    pub needs_tls13: bool,
}

/// The files that were read, by their paths, because listeners share them.
#[derive(Default)]
struct Files {
    passwords: BTreeMap<String, Arc<Watched<PasswordFile>>>,
    acls: BTreeMap<String, Arc<Watched<AclFile>>>,
}

fn watch<T>(
    known: &mut BTreeMap<String, Arc<Watched<T>>>,
    line: &Line,
    parse: fn(&Path, &str) -> Result<T, String>,
) -> Option<Arc<Watched<T>>> {
    if !known.contains_key(&line.value) {
        let file = Watched::open(Path::new(&line.value), parse).map_or_else(|cause| line.refuse(cause), Some)?;
        known.insert(line.value.clone(), file);
    }
    known.get(&line.value).cloned()
}

fn store(line: &Line) -> Store {
    Store::file(&line.place, &line.value).lenient()
}

/// `prefix` is that of a bridge's keys, or nothing.
pub(super) fn keystore(section: &Section<'_>, prefix: &str) -> Option<Keystore> {
    match ["certfile", "keyfile"].map(|key| section.line(&[prefix, key].concat())) {
        [Some(main), Some(key)] => Some(Keystore { main: store(main), key: Some(store(key)) }),
        [one, other] => one.or(other)?.refuse(format!("TLS needs both {prefix}certfile and {prefix}keyfile")),
    }
}

pub(super) fn truststore(section: &Section<'_>, prefix: &str) -> Option<Store> {
    let mut lines = ["cafile", "capath"].into_iter().filter_map(|key| section.line(&[prefix, key].concat()));
    let first = store(lines.next()?);
    // OpenSSL finds only the files that `openssl rehash` has named, and Debian's directory has none.
    let has_hashed = |line: &&Line| {
        Path::new(&line.value)
            .read_dir()
            .is_ok_and(|all| all.flatten().any(|file| file.path().extension() == Some("0".as_ref())))
    };
    Some(lines.filter(has_hashed).fold(first, |store, line| store.and(&line.value)))
}

pub(super) fn all(sections: &Sections<'_>) -> Vec<MosquittoListener> {
    sections.plugins.iter().for_each(check_plugin);
    let (mut files, mut all) = (Files::default(), Vec::new());
    for own in &sections.listeners {
        let mut section = Section([&sections.global.0[..], &own.0].concat());
        let Some((line, host, port)) = address(sections, own) else { continue };
        let protocol = own.choice("protocol", &["mqtt", "websockets", "http_api"]);
        if protocol == Some("http_api") {
            own.0.iter().for_each(|line| line.mark(Class::Harmless, "this port is not opened; --http has the console"));
            continue;
        }
        let host = match own.choice("socket_domain", &["ipv4", "ipv6"]).filter(|_| host.is_empty()) {
            Some("ipv4") => "0.0.0.0".to_owned(),
            Some(_) => "::".to_owned(),
            None => host,
        };
        add_plugin_options(&mut section, &sections.plugins);
        let (tls, origins) = (tls(own), Vec::from_iter(own.all("websockets_origin").map(Line::word)));
        let policy = policy(&section, &mut files, tls.as_ref(), line.is_none());
        if !policy.allows_anonymous && policy.passwords.is_none() && policy.user_source == UserSource::Connect {
            let note = "as in Mosquitto 2, nobody can log in here without `password_file` or `allow_anonymous true`";
            line.into_iter().for_each(|line| line.mark(Class::Applied, note));
        }
        let is_for_browsers = protocol == Some("websockets");
        if is_for_browsers && origins.is_empty() {
            let note = "pages from other hosts need `websockets_origin` or tidemark.http.allowed.origins";
            own.line("protocol").into_iter().for_each(|line| line.mark(Class::Applied, note));
        }
        let place = line.map_or("Mosquitto's default listener".to_owned(), |line| line.place.clone());
        all.push(MosquittoListener { place, host, port, tls, is_for_browsers, origins, policy: Arc::new(policy) });
    }
    all
}

/// Returns the line, the host and the port. A file that names no port has one for this machine alone, without a line.
fn address<'a>(all: &Sections<'a>, own: &Section<'a>) -> Option<(Option<&'a Line>, String, Option<u16>)> {
    if let Some(line) = own.line("listener") {
        let host = line.value.split_whitespace().nth(1).filter(|host| !host.starts_with('#')).unwrap_or_default();
        let port = line.number(0..=65_535)?;
        // Port 0 with an IP address picks a free port, as it does elsewhere in Tidemark.
        let is_unix = port == 0 && !host.is_empty() && host.parse::<std::net::IpAddr>().is_err();
        return Some((Some(line), host.to_owned(), (!is_unix).then_some(port)));
    }
    let (port, host) = (all.global.line("port"), all.global.line("bind_address"));
    if port.or(host).is_some() {
        let number = port.map_or(Some(DEFAULT_PORT), |line| line.number(0..=65_535))?;
        return Some((port.or(host), host.map(Line::word).unwrap_or_default(), Some(number)));
    } else if all.listeners.len() == 1 {
        return Some((None, "127.0.0.1".to_owned(), Some(DEFAULT_PORT)));
    }
    for line in &own.0 {
        let guards = matches!(&*line.key, "acl_file" | "password_file" | "plugin" | "certfile" | "mount_point")
            || (line.key == "require_certificate" && line.word() != "false");
        let note = "it comes before the first `listener`, so it belongs to none; move it down, or add `port 1883`";
        line.mark(if guards { Class::Refused } else { Class::Harmless }, note);
    }
    None
}

/// Mosquitto 2.1 has plugins that read the same two files.
fn check_plugin(plugin: &Section<'_>) {
    let Some(line) = plugin.0.first() else { return };
    let name = line.value.rsplit(['/', '\\', ' ']).next().and_then(|file| file.split('.').next()).unwrap_or_default();
    match name.strip_prefix("mosquitto_") {
        Some(file @ ("password_file" | "acl_file")) if plugin.has(&format!("plugin_opt_{file}")) => {}
        Some("persist_sqlite") => {
            line.mark(Class::Harmless, "every message and session is synced to the data directory")
        }
        _ => line.mark(
            Class::Refused,
            "plugins are not loaded, and this one may decide about logins; use `password_file` and `acl_file`",
        ),
    }
}

fn add_plugin_options<'a>(section: &mut Section<'a>, plugins: &[Section<'a>]) {
    let users: Vec<_> = ["plugin", "global_plugin", "plugin_use"].iter().flat_map(|key| section.all(key)).collect();
    for user in users {
        let is_meant =
            |first: &&Line| first.place == user.place || (first.key == "plugin_load" && first.word() == user.word());
        match plugins.iter().filter_map(|plugin| plugin.0.split_first()).find(|(first, _)| is_meant(first)) {
            Some((first, options)) => {
                first.mark(Class::Applied, "");
                section.0.extend(options);
            }
            None => user.mark(Class::Refused, "no `plugin_load` has this name"),
        }
    }
}

fn tls(own: &Section<'_>) -> Option<ListenerTls> {
    let required = own.line("require_certificate").filter(|_| own.is_set("require_certificate"));
    let Some(keystore) = keystore(own, "") else { return required?.refuse("the listener has no `certfile`") };
    let truststore = required
        .and_then(|line| truststore(own, "").or_else(|| line.refuse("the listener has neither `cafile` nor `capath`")));
    let revocations =
        required.and_then(|_| Some(Store::file(own.line("crlfile")?.place.clone(), own.text("crlfile")?)));
    // OpenSSL takes the issuers of the broker's own certificate from that file, too.
    let main = own.text("cafile").into_iter().fold(keystore.main, Store::and);
    Some(ListenerTls {
        keystore: Keystore { main, ..keystore },
        revocations,
        truststore,
        needs_tls13: own.needs_tls13("tls_version"),
    })
}

/// Returns the line that names a file. A second file would be ignored, so it is refused.
fn only<'a>(section: &Section<'a>, key: &str) -> Option<&'a Line> {
    let all: Vec<_> = section.all(key).chain(section.all(&format!("plugin_opt_{key}"))).collect();
    let first = *all.first()?;
    for other in all.iter().filter(|other| other.value != first.value) {
        other.mark(
            Class::Refused,
            format!("{} names another file for the same listener; see `per_listener_settings`", first.place),
        );
    }
    Some(first)
}

fn user_source(section: &Section<'_>, tls: Option<&ListenerTls>) -> Option<UserSource> {
    let (tls, sources) = (
        tls?,
        [("use_identity_as_username", UserSource::CommonName), ("use_subject_as_username", UserSource::Subject)],
    );
    let (key, source) = sources.into_iter().find(|(key, _)| section.is_set(key))?;
    if tls.truststore.is_some() {
        Some(source)
    } else {
        section.line(key)?.refuse("it needs `require_certificate true`")
    }
}

fn refused_versions(line: &Line) -> Option<Vec<Version>> {
    let (all, named) =
        ([("3", Version::V31), ("4", Version::V311), ("5", Version::V5)], || line.value.split(',').map(str::trim));
    if !named().all(|name| all.iter().any(|(own, _)| *own == name)) {
        return line.refuse("the value must be a list out of 3, 4 and 5");
    }
    Some(all.into_iter().filter(|(own, _)| named().all(|name| name != *own)).map(|(_, version)| version).collect())
}

fn policy(section: &Section<'_>, files: &mut Files, tls: Option<&ListenerTls>, is_local_only: bool) -> Policy {
    let mount = section.line("mount_point").and_then(|line| {
        match name::text(line.value.as_bytes()).is_some_and(name::is_name) {
            true => Some(Renaming::Mount(line.value.clone())),
            false => line.refuse("the prefix must not have a wildcard"),
        }
    });
    let places = section.number("max_connections", -1..=i32::MAX.into()).filter(|count: &usize| *count > 0);
    let window = section.number("max_inflight_messages", 0..=65_535);
    Policy {
        passwords: only(section, "password_file")
            .and_then(|line| watch(&mut files.passwords, line, PasswordFile::parse)),
        acls: only(section, "acl_file").and_then(|line| watch(&mut files.acls, line, AclFile::parse)),
        allows_anonymous: section
            .flag("listener_allow_anonymous")
            .or_else(|| section.flag("allow_anonymous"))
            .unwrap_or(is_local_only),
        user_source: user_source(section, tls).unwrap_or_default(),
        user_is_client_id: section.is_set("use_username_as_clientid"),
        needs_client_id: section.flag("allow_zero_length_clientid") == Some(false),
        client_id_prefix: section.text("clientid_prefixes").unwrap_or_default(),
        auto_id_prefix: section.text("listener_auto_id_prefix").or_else(|| section.text("auto_id_prefix")),
        refused_versions: section.line("accept_protocol_versions").and_then(refused_versions).unwrap_or_default(),
        places: places.map(|count| Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)))),
        qos_max: section.number("max_qos", 0..=2).filter(|qos| *qos < 2),
        qos_min: if section.is_set("upgrade_outgoing_qos") { 2 } else { 0 },
        queues_qos0: section.is_set("queue_qos0_messages"),
        queued_max: ["max_queued_messages", "max_queued_bytes"]
            .map(|key| section.number(key, -1..=i32::MAX.into()).filter(|max: &usize| *max > 0)),
        refuses_retained: section.flag("retain_available") == Some(false),
        window: window.map(|count| if count == 0 { usize::MAX } else { count }),
        aliases_in_max: section.number("max_topic_alias", 0..=65_535).map(|count: u16| count.min(1024)),
        aliases_out_max: section.number("max_topic_alias_broker", 0..=65_535).map(|count: u16| count.min(1024)),
        renaming: mount.unwrap_or_default(),
        ..Policy::default()
    }
}
