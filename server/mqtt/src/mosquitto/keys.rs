//! Every key of Mosquitto 1.6 to 2.1, with the section to which it belongs and what Tidemark does with it.

use Effect::{Applied, Harmless, Unsafe};
use Scope::{Bridge, Global, Listener, Security};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Global,
    Listener,
    /// It belongs to its listener with `per_listener_settings`, and otherwise to all.
    Security,
    Bridge,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Effect {
    Applied(Scope),
    /// With the reason why nothing is lost.
    Harmless(&'static str),
    /// With the value that changes nothing, and the reason why any other prevents the start.
    Unsafe(&'static str, &'static str),
}

/// Older spellings, each with its key.
pub(super) const ALIASES: [(&str, &str); 7] = [
    ("addresses", "address"),
    ("auth_plugin", "plugin"),
    ("clientid", "remote_clientid"),
    ("maximum_qos", "max_qos"),
    ("password", "remote_password"),
    ("retained_persistence", "persistence"),
    ("username", "remote_username"),
];

#[rustfmt::skip]
const KEYS: &[(&str, Effect)] = &[
    ("bind_address clientid_prefixes global_max_connections global_plugin include_dir max_inflight_messages max_keepalive \
      max_packet_size max_queued_bytes max_queued_messages message_size_limit per_listener_settings \
      persistent_client_expiration plugin_load port queue_qos0_messages retain_available sys_interval upgrade_outgoing_qos", Applied(Global)),
    ("acl_file allow_anonymous allow_zero_length_clientid auto_id_prefix password_file plugin", Applied(Security)),
    ("accept_protocol_versions cafile capath certfile crlfile keyfile listener listener_allow_anonymous \
      listener_auto_id_prefix max_connections max_qos max_topic_alias max_topic_alias_broker mount_point plugin_use protocol \
      require_certificate socket_domain tls_version use_identity_as_username use_subject_as_username \
      use_username_as_clientid websockets_origin", Applied(Listener)),
    ("address bridge_alpn bridge_cafile bridge_capath bridge_certfile bridge_insecure bridge_keyfile bridge_max_packet_size \
      bridge_outgoing_retain bridge_protocol_version bridge_receive_maximum bridge_session_expiry_interval \
      bridge_tls_use_os_certs bridge_tls_version cleansession connection keepalive_interval local_cleansession \
      notification_topic notifications notifications_local_only remote_clientid remote_password remote_username \
      restart_timeout topic try_private", Applied(Bridge)),

    ("autosave_interval autosave_on_changes persistence", Harmless("every message and session is synced to the data directory")),
    ("persistence_file persistence_location",
        Harmless("--data names the data directory; Mosquitto's file is not read, but a bridge brings its retained messages over")),
    ("connection_messages log_dest log_facility log_timestamp log_timestamp_format log_type websockets_log_level",
        Harmless("the log goes to stderr, and --log chooses its level")),
    ("pid_file", Harmless("the broker stays in the foreground, and writes no such file")),
    ("user", Harmless("the broker keeps the user that has started it, so do not start it as root")),
    ("global_max_clients", Harmless("tidemark.mqtt.sessions.bytes.max limits the stored sessions")),
    ("max_inflight_bytes memory_limit packet_buffer_size websockets_headers_size", Harmless("each buffer has a limit of its own")),
    ("set_tcp_nodelay", Harmless("every connection has TCP_NODELAY")),
    ("allow_duplicate_messages", Harmless("overlapping subscriptions get one copy of a message")),
    ("auth_plugin_deny_special_chars", Harmless("no plugin is loaded")),
    ("check_retain_source", Harmless("a retained message stays when its publisher loses the permission, until you delete it")),
    ("retain_expiry_interval", Harmless("an expired message is never sent, and is removed when its space is needed")),
    ("retry_interval store_clean_interval", Harmless("Mosquitto 2 does not use it either")),
    ("enable_control_api", Harmless("there is no $CONTROL; `tidemark mqtt` shows the broker")),
    ("http_dir", Harmless("the files are not served, so give them to a web server")),
    ("bridge_ciphers bridge_ciphers_tls1.3 ciphers ciphers_tls1.3 dhparamfile",
        Harmless("TLS has only ECDHE with AES-GCM or ChaCha20")),
    ("bridge_attempt_unsubscribe", Harmless("a bridge drops the messages that its topics do not include")),
    ("bridge_max_topic_alias", Harmless("a bridge asks for no topic aliases")),
    ("bridge_reload_type", Harmless("the bridges of a file change with a restart")),
    ("bridge_tcp_keepalive bridge_tcp_user_timeout", Harmless("keepalive_interval reveals a dead connection")),
    ("idle_timeout start_type threshold", Harmless("a bridge always stays connected")),
    ("local_clientid local_password local_username", Harmless("a bridge needs no login to its own broker")),
    ("round_robin", Harmless("a bridge tries its addresses in order, and stays with one until that fails")),

    ("bind_interface", Unsafe("", "the port would be open on other interfaces; write the interface's address into `listener`")),
    ("bridge_bind_address", Unsafe("", "the bridge could use another network; choose it with a route of the operating system")),
    ("bridge_identity bridge_psk psk_file psk_hint", Unsafe("", "TLS has no pre-shared keys; use certificates")),
    ("bridge_require_ocsp", Unsafe("false", "OCSP is not checked; trust only the other broker's own CA, and remove the line")),
    ("disable_client_cert_date_checks", Unsafe("false", "expired certificates are refused; renew them, and remove the line")),
    ("enable_proxy_protocol proxy_protocol_v2_require_tls",
        Unsafe("false", "there is no PROXY protocol; let the proxy pass the connections on unchanged")),
    ("tls_engine tls_engine_kpass_sha1 tls_keyform", Unsafe("pem", "OpenSSL's engines are not loaded; name a PEM file")),
];

pub(super) fn effect(key: &str) -> Option<Effect> {
    KEYS.iter().find(|(keys, _)| keys.split(' ').any(|own| own == key)).map(|(_, effect)| *effect)
}
