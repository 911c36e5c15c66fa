//! Reads the parts of a document that may have a password: users with their ACLs, and MQTT bridges.
//!
//! Their keys are the options of `acl allow` and `mqtt bridge create`. A password is in a file, so that the document can be shared.

use std::{collections::BTreeMap, path::Path};

use tidemark_assembly::managed::{
    bridges::BLOCK,
    users::{PASSWORD, key_of},
};
use tidemark_client::admin::AclPermission;

use super::document::{Mistake, Node, Values, at, entries, fields, one_or_more, text};
use crate::{
    acl::Rule,
    failure::Failure,
    mqtt::Connection,
    table_options,
    user::{read_password, user_name},
};

const PASSWORD_FILE: &str = "password-file";
const BRIDGE_KEYS: [&str; 14] = [
    "address",
    "out",
    "in",
    "both",
    "qos",
    "local-prefix",
    "remote-prefix",
    "client-id",
    "user",
    PASSWORD_FILE,
    "ca",
    "cert",
    "key",
    "set",
];

type Fields<'a> = BTreeMap<&'static str, Node<'a>>;

fn explained(node: Node<'_>) -> impl Fn(Failure) -> Mistake {
    move |failure| at(node)(failure.in_one_line().replace("--", ""))
}

fn texts(node: Option<Node<'_>>) -> Result<Vec<String>, Mistake> {
    node.into_iter().flat_map(one_or_more).map(text).collect()
}

fn options(nodes: &Fields<'_>) -> Result<Vec<String>, Mistake> {
    let mut options = Vec::new();
    for (key, node) in nodes {
        options.extend(texts(Some(node))?.iter().map(|value| format!("--{key}={value}")));
    }
    Ok(options)
}

fn take_password(nodes: &mut Fields<'_>, document: &Path) -> Result<Values, Mistake> {
    let Some(node) = nodes.remove(PASSWORD_FILE) else { return Ok(Values::new()) };
    let password =
        read_password("", Some(&document.parent().unwrap_or(document).join(text(node)?))).map_err(explained(node))?;
    Ok(Values::from([(PASSWORD.to_owned(), password.expose().to_owned())]))
}

pub(super) fn user(name: &str, table: Node<'_>, document: &Path) -> Result<Values, Mistake> {
    if user_name(name).map_err(at(table))? != name {
        return Err(at(table)("write the name without User:"));
    }
    let mut nodes = fields(table, &[PASSWORD_FILE, "allow", "deny"])?;
    let mut values = take_password(&mut nodes, document)?;
    for (key, list) in nodes {
        let permission = if key == "allow" { AclPermission::Allow } else { AclPermission::Deny };
        for node in one_or_more(list) {
            for acl in rule(name, node)?.acls(permission).map_err(explained(node))? {
                values.insert(key_of(&acl).ok_or_else(|| at(node)("a document cannot have this ACL"))?, String::new());
            }
        }
    }
    Some(values)
        .filter(|values| !values.is_empty())
        .ok_or_else(|| at(table)("a user needs a password-file, allow or deny"))
}

fn rule(user: &str, table: Node<'_>) -> Result<Rule, Mistake> {
    let mut nodes = fields(table, &["operations", "topics", "group", "transactional-id", "mqtt", "prefix", "host"])?;
    let (operations, topics) = (texts(nodes.remove("operations"))?.join(","), texts(nodes.remove("topics"))?);
    let prefix =
        nodes.remove("prefix").map(|node| node.get_ref().as_bool().ok_or_else(|| at(node)("write true or false")));
    let mut arguments = options(&nodes)?;
    arguments.extend((prefix.transpose()? == Some(true)).then(|| "--prefix".to_owned()));
    if operations.is_empty() || (topics.is_empty() && nodes.keys().all(|key| *key == "host")) {
        return Err(at(table)(
            "an ACL needs operations and a resource, as in { operations = \"write\", mqtt = \"plant/#\" }",
        ));
    }
    arguments.extend(["--".to_owned(), user.to_owned(), operations].into_iter().chain(topics));
    table_options::parse(arguments).map_err(at(table))
}

pub(super) fn bridge(table: Node<'_>, document: &Path) -> Result<Values, Mistake> {
    let mut nodes = fields(table, &BRIDGE_KEYS)?;
    if nodes.contains_key(PASSWORD_FILE) && !nodes.contains_key("user") {
        return Err(at(table)("a bridge with a password needs a user"));
    }
    let (mut values, address, set) =
        (take_password(&mut nodes, document)?, nodes.remove("address"), nodes.remove("set"));
    let mut arguments = options(&nodes)?;
    for (key, node) in set.map(entries).transpose()?.into_iter().flatten() {
        if key.contains("password") || key == "bridge_psk" {
            return Err(at(node)("everybody who lists the documents would see this secret; use password-file"));
        }
        arguments.push(format!("--set={key}={}", text(node)?));
    }
    arguments.extend(["--".to_owned(), text(address.ok_or_else(|| at(table)("a bridge needs an address"))?)?]);
    let connection: Connection = table_options::parse(arguments).map_err(at(table))?;
    connection.block(values.get(PASSWORD).map(String::as_str)).map_err(explained(table))?;
    values.insert(BLOCK.to_owned(), connection.block(None).map_err(explained(table))?);
    Ok(values)
}
