//! Derives the copy of the registry that one edge gets: its tenants, their devices at that edge, and what it must purge.

use bytes::Bytes;
use tidemark_client::{RowChanges, wire::Secret};
use tidemark_server_gateway::LocalBroker;

use super::{
    ADMINISTRATORS, AUTH_ID, CLASHES, CREDENTIALS, DEVICE, EDGES, FORMER_EDGES, PackedRows, REMAINS, Remains,
    SEALED_KEY, TENANT, Tenant, View, encode,
};
use crate::schema::{items_mut, parse, remove, text};

pub(super) fn has_sealed_key(row: &[u8]) -> bool {
    str::from_utf8(row).is_ok_and(|row| row.contains(SEALED_KEY))
}

/// Whether a row of the core belongs into an edge's copy.
fn is_wanted(view: View<'_>, edge: &str, key: &str) -> bool {
    let Some(row) = view.own.get(key) else { return false };
    let (kind, rest) = key.split_at_checked(TENANT.len()).unwrap_or_default();
    let (id, path) = rest.split_once('/').unwrap_or((rest, ""));
    if kind == REMAINS {
        return path == edge && parse(&row).is_some_and(|row| row["purges"] == true);
    }
    let Some(tenant) = view.tenant(id) else { return false };
    let device = match (kind, rest.strip_prefix(&tenant.scope)) {
        (TENANT, _) => return tenant.edges().contains(&edge),
        (AUTH_ID, Some(_)) => str::from_utf8(&row).unwrap_or_default(),
        (_, Some(device)) => device,
        (_, None) => return false,
    };
    view.edge_of(&tenant, device) == Some(edge)
}

fn row_for_edge(tenant: &Tenant, broker: &dyn LocalBroker) -> Option<Bytes> {
    let mut row = tenant.row.clone();
    // A user of the edge is not the core's user with the same name.
    ADMINISTRATORS.clear(&mut row);
    EDGES.clear(&mut row);
    remove(&mut row, FORMER_EDGES);
    remove(&mut row, CLASHES);
    let rates = broker.byte_rates(&Tenant::payer(&tenant.id));
    if broker.has_ownership() && rates != [None; 2] {
        row["quota"] = rates.to_vec().into();
    }
    encode(row)
}

/// Returns the changes that make a copy current. Deletions come first.
pub(super) fn difference(
    view: View<'_>,
    edge: &str,
    tenants: &[&str],
    copy: &PackedRows,
    secret: &Secret,
) -> RowChanges {
    let mut changes: RowChanges =
        copy.keys().filter(|key| !is_wanted(view, edge, key)).map(|key| (key, None)).collect();
    changes.reverse();
    let orders = Remains::all(view.own, "").into_iter().filter(|one| one.purges && one.edge == edge);
    changes.extend(orders.map(|one| one.row()).filter(|(key, row)| copy.get(key) != *row));
    for tenant in tenants.iter().filter_map(|id| view.tenant(id)).filter(|tenant| tenant.edges().contains(&edge)) {
        let own = ([TENANT, &tenant.id].concat(), row_for_edge(&tenant, &*view.registry.cluster.broker));
        changes.extend(Some(own).filter(|(key, row)| copy.get(key) != *row));
        for prefix in [DEVICE, CREDENTIALS, AUTH_ID].map(|kind| tenant.key(kind, "")) {
            for (rest, row) in view.own.under(&prefix) {
                let key = [&*prefix, &rest].concat();
                match copy.get(&key) {
                    Some(known) if known == row => {}
                    _ if !is_wanted(view, edge, &key) => {}
                    known if key.starts_with(CREDENTIALS) && has_sealed_key(&row) => {
                        changes.extend(sealed_again(&row, known.as_ref(), secret, edge).map(|row| (key, Some(row))))
                    }
                    _ => changes.push((key, Some(row))),
                }
            }
        }
    }
    changes
}

/// Returns `None` if the edge has this version.
fn sealed_again(row: &[u8], known: Option<&Bytes>, secret: &Secret, edge: &str) -> Option<Bytes> {
    let mut row = parse(row)
        .filter(|row| known.and_then(|known| parse(known)).is_none_or(|known| known["etag"] != row["etag"]))?;
    for credential in items_mut(row.get_mut("spec")).iter_mut().filter(|one| one["type"] == "psk") {
        for sealed in items_mut(credential.get_mut("secrets")).iter_mut().filter_map(|one| one.get_mut(SEALED_KEY)) {
            *sealed = secret.open(text(sealed)).and_then(|key| secret.for_edge(edge).seal(&key)).into();
        }
    }
    encode(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_edge_opens_a_copied_key() {
        let secret = Secret::from("core");
        let row =
            serde_json::json!({"etag": "1", "spec": [{"type": "psk", "secrets": [{SEALED_KEY: secret.seal(b"key")}]}]});
        let row = encode(row).unwrap();
        let copy = sealed_again(&row, None, &secret, "one").unwrap();
        let sealed = &parse(&copy).unwrap()["spec"][0]["secrets"][0][SEALED_KEY];
        let opened = [&secret.for_edge("one"), &secret.for_edge("two"), &secret].map(|own| own.open(text(sealed)));
        assert_eq!(opened, [Some(b"key".to_vec()), None, None]);
        assert_eq!(sealed_again(&row, Some(&copy), &secret, "one"), None);
    }
}
