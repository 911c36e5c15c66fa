//! What `tidemark cert init` tells the user: the files that it has written, and the next steps.

use super::{
    ADMIN, CLIENT_FILE, Node, SERVER_FILE, Store,
    issue::node_summary,
    store::{CA_DIR, EXAMPLE_FILE},
};
use crate::output::shell_word;

pub(super) fn describe(store: &Store, is_running: bool) -> String {
    let (dir, nodes) = (&store.dir, &store.manifest.nodes);
    let mut text = format!(
        "Created {} for cluster {}:\n  {CA_DIR}: the keys that sign certificates; back them up and keep them off the \
         brokers\n",
        dir.display(),
        store.manifest.cluster_id
    );
    for node in nodes {
        text += &format!("  {}\n", node_summary(node));
        if is_running {
            text += &format!("    its certificate is valid for {}\n", node.hosts.join(", "));
        }
    }
    text +=
        &format!("  {ADMIN}: the certificate of {}\n", if has_secured(nodes) { "CN=admin" } else { "the super user" });
    if dir.join(EXAMPLE_FILE).exists() {
        text += &format!("  {EXAMPLE_FILE}: client settings for users with a password\n");
    }
    if has_secured(nodes) {
        text += &format!(
            "\nBrokers that already have security settings get no {SERVER_FILE}; keep their current files.\nMake all \
             brokers and clients trust the new CAs before you install a new certificate:\n  {}\n  {} (brokers only)\n",
            shell_word(&dir.join("ca.pem")),
            shell_word(&dir.join(CA_DIR).join("peer-ca.pem")),
        );
    }
    (text + &next_steps(store, is_running)).trim_end().to_owned()
}

fn has_secured(nodes: &[Node]) -> bool {
    nodes.iter().any(|node| node.current_settings.has_security())
}

/// Returns the steps for the brokers that have got a `server.properties`.
fn next_steps(store: &Store, is_running: bool) -> String {
    let nodes = &store.manifest.nodes;
    let start = |node| format!("  tidemark server --config {}\n", shell_word(&store.installed(node).join(SERVER_FILE)));
    let mut commands: Vec<_> = nodes.iter().filter(|node| !node.current_settings.has_security()).map(start).collect();
    commands.dedup();
    if commands.is_empty() {
        return String::new();
    }
    let (action, last_step) = match is_running {
        false => ("start the broker", "  tidemark acl allow alice read orders"),
        true => (
            "restart one broker at a time,\nin its current working directory and without its current flags",
            "\nPlain connections still work and ACLs are unchanged. The comments in server.properties give the next steps.",
        ),
    };
    format!(
        "
Copy {} to this path on its machine, check log.dirs, and {action}:
{commands}
Then add a user:
  export TIDEMARK_CLIENT_CONFIG={admin}
  tidemark user create alice
{last_step}",
        if has_secured(nodes) { "the folder of each other broker" } else { "each broker's folder" },
        commands = commands.concat(),
        admin = shell_word(&store.dir.join(ADMIN).join(CLIENT_FILE)),
    )
}
