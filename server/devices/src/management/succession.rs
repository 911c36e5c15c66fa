//! Changes a tenant's administrators and edges, deletes a tenant, and keeps its records from the next one with its name.

use serde_json::Value;
use tidemark_client::{RowChanges, wire::devices::ManageDevicesResponse as Response};

use super::call::{Call, done};
use crate::{
    error::{Cause, Result},
    registry::{
        ADMINISTRATORS, CLASHES, DEVICE, EDGES, FORMER_EDGES, INHERITS, Remains, SETS_RETENTION, TENANT, Tenant, View,
    },
    schema::{items, remove, text},
};

/// The parameters that change the administrators. An administrator may send them for the users of its tenant.
pub(super) const APPOINTING: [&str; 2] = ["add-administrator", "remove-administrator"];
const MOVING: [&str; 2] = ["add-edge", "remove-edge"];
const ADMINISTRATORS_MAX: usize = 20;
/// Each edge gives each administrator about twenty ACLs.
const EDGES_MAX: usize = 200;

impl Call<'_> {
    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.request.parameters.iter().filter(move |one| one.name == name).map(|one| &*one.value)
    }

    /// Returns a list after the call's additions and removals.
    fn edited(&self, current: Vec<&str>, [add, remove]: [&str; 2]) -> Result<Vec<String>> {
        if let Some(unknown) = self.all(remove).find(|name| !current.contains(name)) {
            return Err(Cause::Invalid.because(format!(
                "the tenant does not have {unknown:?}; `tidemark tenant describe` shows what it has"
            )));
        }
        let mut all = Vec::new();
        for name in current.into_iter().chain(self.all(add)) {
            if !all.iter().any(|known| known == name) && self.all(remove).all(|removed| removed != name) {
                all.push(name.to_owned());
            }
        }
        Ok(all)
    }

    /// Applies the parameters about administrators and edges to a tenant's row.
    pub(super) fn edit_lists(&self, view: View<'_>, id: &str, row: &mut Value, is_new: bool) -> Result {
        let has_level = self.devices.cluster.broker.has_ownership();
        if has_level
            && (is_new
                || self.parameter("disk").is_some()
                || (row["user"].is_null() && self.parameter("user").is_some()))
        {
            row[SETS_RETENTION] = true.into();
        }
        if self.flag("adopt")? == Some(true) {
            remove(row, CLASHES);
        }
        for name in ["user", "edge"] {
            match self.parameter(name) {
                Some(user) if name == "user" && row[name].is_null() => row[name] = user.into(),
                Some(given) if ![ADMINISTRATORS, EDGES][usize::from(name == "edge")].read(row).contains(&given) => {
                    let rule =
                        "a tenant keeps its user and its edge; --add-administrator and --add-edge give it further ones";
                    return Err(Cause::Conflict.because(rule));
                }
                _ => {}
            }
        }
        if [APPOINTING, MOVING].as_flattened().iter().all(|name| self.parameter(name).is_none()) {
            return Ok(());
        }
        Cause::Conflict.unless(
            has_level,
            "several administrators or edges need feature level 3; run `tidemark cluster upgrade`",
        )?;
        let before = Tenant::new(id, row.clone(), false);
        let (administrators, edges) =
            (self.edited(before.administrators(), APPOINTING)?, self.edited(before.edges(), MOVING)?);
        for (holds, rule) in [
            (
                !administrators.is_empty() || before.administrators().is_empty(),
                "a tenant keeps at least one administrator",
            ),
            (
                administrators.len() <= ADMINISTRATORS_MAX && edges.len() <= EDGES_MAX,
                "a tenant has up to 20 administrators and 200 edges",
            ),
            (
                is_new || edges.is_empty() == before.edges().is_empty(),
                "the devices of a tenant log in either here or at edges, and that cannot change",
            ),
        ] {
            Cause::Conflict.unless(holds, rule)?;
        }
        let prefix = before.key(DEVICE, "");
        for (device, _) in view.under(&prefix).filter(|_| self.parameter(MOVING[1]).is_some()) {
            if let Some(edge) = view.edge_of(&before, &device).filter(|edge| edges.iter().all(|kept| kept != edge)) {
                return Err(Cause::Conflict.because(format!(
                    "the device {device} logs in at {edge}; delete it, or move it with `tidemark device move {id} {device} EDGE`"
                )));
            }
        }
        let earlier = items(&before.row[FORMER_EDGES]).iter().map(text).chain(before.edges());
        let is_kept = |edge: &&str| edges.iter().any(|kept| kept == edge);
        // The copies from an edge with a clash have never been the tenant's.
        let former = Vec::from_iter(earlier.filter(|edge| !is_kept(edge) && !before.clashes().contains(edge)));
        for (name, list) in [(FORMER_EDGES, former), (CLASHES, before.clashes().into_iter().filter(is_kept).collect())]
        {
            remove(row, name);
            if !list.is_empty() {
                row[name] = list.into();
            }
        }
        ADMINISTRATORS.write(row, &administrators);
        EDGES.write(row, &edges);
        Ok(())
    }

    /// Whether the call only appoints or dismisses users of a tenant that the caller administers, or changes its MQTT ACLs.
    pub(super) fn is_self_service(&self, tenant: &Tenant) -> bool {
        let members = self.devices.cluster.broker.members_of(&tenant.id);
        let mut given =
            self.request.parameters.iter().filter(|one| !["if-match", "content-type"].contains(&&*one.name));
        let without_acls = |mut spec: Value| {
            spec["ext"]["mqtt-acls"] = Value::Null;
            spec
        };
        let has_form = |spec: &Value| spec.is_object() && (spec["ext"].is_object() || spec["ext"].is_null());
        let spec = crate::schema::parse(&self.request.body).filter(has_form);
        let changes_acls = spec.as_ref().is_some_and(|own| own["ext"]["mqtt-acls"].is_array());
        self.owns(tenant)
            && (changes_acls || APPOINTING.iter().any(|name| self.parameter(name).is_some()))
            && given.all(|one| APPOINTING.contains(&&*one.name) && members.contains(&one.value))
            && spec.map(without_acls) == Some(without_acls(tenant.spec().clone()))
            && self.parameter("if-match").is_some_and(|version| version.trim_matches('"') == text(&tenant.row["etag"]))
    }

    /// Refuses a change by which an administrator would get the records of an earlier tenant, unless the call adopts them.
    /// Returns whether the tenant then has such records and nobody has decided about them.
    pub(super) fn check_inheritance(&self, tenant: &Tenant, before: Option<&Tenant>) -> Result<bool> {
        let (id, topics) = (&tenant.id, &self.devices.config.topics);
        let (tenancy, earlier) = (tenant.tenancy(topics), before.map(|before| before.tenancy(topics)));
        let is_new_site = |edge: &String| {
            tenancy.sites.contains(edge) && earlier.as_ref().is_none_or(|own| !own.sites.contains(edge))
        };
        let has_users = !tenancy.administrators.is_empty();
        let held = earlier.as_ref().map(|own| self.parts_of(own, !own.administrators.is_empty())).unwrap_or_default();
        let mut parts = self.parts_of(&tenancy, has_users);
        // The controller checks the tenant's own prefix.
        parts.retain(|part| part.name != format!("{id}.") && held.iter().all(|own| own.name != part.name));
        let remains = self.registry.read(|view| Remains::all(view.own, id));
        let mut at_sites = remains.iter().filter(|one| is_new_site(&one.edge));
        let (at_site, is_adopted) = (at_sites.clone().next(), self.flag("adopt")? == Some(true));
        // A purge is final, so nobody can adopt these records.
        if let Some(Remains { edge, .. }) = at_sites.find(|one| one.purges) {
            return Err(Cause::Conflict.because(format!(
                "the edge {edge} has yet to purge the records of an earlier tenant with this id; wait until it is connected, or \
                 choose another id"
            )));
        }
        let existing = self.topics_among(&parts);
        // A purge leaves such a topic alone, because it may belong to a tenant that was created at the edge.
        let is_unknown = |edge: &str| remains.iter().all(|one| one.edge != edge);
        let is_of_edge = |name: &&str| {
            name.split_once('.').is_some_and(|(edge, _)| tenant.edges().contains(&edge) && is_unknown(edge))
        };
        let copies = Vec::from_iter(existing.iter().map(String::as_str).filter(is_of_edge));
        if !copies.is_empty() && has_users && !is_adopted {
            return Err(Cause::Conflict.because(format!(
                "an edge has sent topics for this id, and may have such a tenant of its own: {}; choose another id, or add \
                 --adopt to give them to the user, or run `tidemark tenant delete {id} --purge` at the edge and then delete them here",
                copies.join(", ")
            )));
        }
        let found = match (existing.first(), at_site) {
            (Some(topic), _) => format!("the topics of an earlier tenant with this id still exist, such as {topic}"),
            (None, Some(Remains { edge, .. })) => {
                format!("the edge {edge} may still have records of an earlier tenant with this id")
            }
            (None, None) if tenant.row[INHERITS] == true => {
                "the tenant has the topics of an earlier tenant with this id".to_owned()
            }
            (None, None) => return Ok(false),
        };
        if has_users && !is_adopted {
            let also = if before.is_some() { " together with this tenant" } else { "" };
            let next = format!(
                "`tidemark tenant delete {id} --purge` removes them{also}, or add --adopt to give them to the user"
            );
            return Err(Cause::Conflict.because(format!("{found}; {next}")));
        }
        Ok(!is_adopted)
    }

    /// Returns the deletions of the remains that a stored tenant takes over.
    pub(super) fn remains_taken(view: View<'_>, tenant: &Tenant) -> RowChanges {
        let (edges, has_users) = (tenant.edges(), !tenant.administrators().is_empty());
        let is_taken = |one: &Remains| if one.edge.is_empty() { has_users } else { edges.contains(&&*one.edge) };
        Remains::all(view.own, &tenant.id).into_iter().filter(is_taken).map(|one| (one.key(), None)).collect()
    }

    /// The row goes last, so that an interrupted deletion can be repeated. A purge also works after a deletion.
    pub(super) async fn delete_tenant(&self) -> Result<Response> {
        let (id, broker) = (&self.request.tenant, &self.devices.cluster.broker);
        let key = [TENANT, id].concat();
        let purges = self.flag("purge")? == Some(true);
        let (tenant, (tenancy, parts)) = (self.registry.tenant(id), self.subject());
        let was_deleted =
            !self.topics_among(&parts).is_empty() || self.registry.read(|view| !Remains::all(view.own, id).is_empty());
        if tenant.is_some() || !purges || !was_deleted {
            self.registry.read(|view| self.current(view, &key))?;
        }
        let rule = "a purge needs feature level 3; run `tidemark cluster upgrade`";
        Cause::Conflict.unless(!purges || broker.has_ownership(), rule)?;
        let holdings = self.holdings(&tenancy, &parts).await?;
        if let Some(tenant) = &tenant {
            self.revoke(tenant).await?;
        }
        for route in &holdings.routes {
            self.devices.cluster.client.admin().remove_route(route).await?;
        }
        // The row without an edge says that the prefix was this tenant's.
        let owns_prefix = parts.iter().any(|part| part.name == format!("{id}."));
        let places =
            tenancy.sites.iter().cloned().chain(owns_prefix.then(String::new)).filter(|_| broker.has_ownership());
        let is_purging = |edge: &str| {
            self.registry.read(|view| Remains::all(view.own, id).iter().any(|one| one.edge == edge && one.purges))
        };
        let remains = |edge: String| Remains {
            tenant: id.clone(),
            uid: self.etag.clone(),
            purges: !edge.is_empty() && is_purging(&edge),
            edge,
        };
        let remains = Vec::from_iter(places.map(remains));
        let mut decide = |view: View<'_>| -> Result<RowChanges> {
            let mut changes = Vec::from_iter(remains.iter().map(Remains::row));
            if tenant.is_some() {
                let current = Tenant::new(id, self.current(view, &key)?, false);
                changes.extend([(key.clone(), None), (current.key(Tenant::DELETED, ""), Some(Default::default()))]);
            }
            Ok(changes)
        };
        self.registry.update(&mut decide).await?;
        // The upkeep may have declared the tenant again before its row was gone.
        self.registry.declare(id, None).await?;
        if purges {
            // The devices can no longer create their topics again.
            self.purge(&self.holdings(&tenancy, &parts).await?).await?;
            // The edges follow only now, or their mirrors would copy the topics of the commands again.
            let last = |one: &Remains| match one.edge.is_empty() {
                true => (one.key(), None),
                false => Remains { purges: true, ..one.clone() }.row(),
            };
            self.registry.update(&mut |_| Ok(remains.iter().map(last).collect())).await?;
        }
        Ok(done(None, None))
    }
}
