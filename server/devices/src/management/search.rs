//! Lists tenants and devices, with filters, an order and pages.

use std::{cmp::Ordering, collections::BTreeSet};

use serde_json::Value;
use tidemark_client::wire::devices::ManageDevicesResponse as Response;
use tidemark_server_gateway::Permission;
use tokio::task::coop::consume_budget;

use super::call::{Call, json};
use crate::{
    error::{Cause, Result},
    registry::DEVICE,
    schema::{
        Shape::{self, Closed, OneOf, Open, Text},
        items, object, parse, text, time,
    },
};

const FILTER: Shape = Open(&[("field!", Text), ("op", OneOf(&["eq"]))]);
const ORDER: Shape = Closed(&[("field!", Text), ("direction", OneOf(&["asc", "desc"]))]);
/// The number of filters and of orders, and the size of each.
const TERMS_MAX: usize = 16;
const TERM_BYTES_MAX: usize = 512;

struct Search {
    filters: Vec<Value>,
    orders: Vec<Value>,
    size: usize,
    page: usize,
    /// The place of each hit among the candidates, and the values by which it is sorted.
    hits: Vec<(usize, Vec<Value>)>,
    /// The number of all hits, if the candidates are only those of the page.
    total: Option<usize>,
}

/// `*` stands for any text, and `?` for one character.
fn fits(pattern: &str, text: &str) -> bool {
    let (mut wanted, mut given, mut last_star) = (pattern.chars(), text.chars(), None);
    loop {
        match (wanted.next(), given.clone().next()) {
            (Some('*'), _) => last_star = Some((wanted.clone(), given.clone())),
            (Some(one), Some(other)) if one == '?' || one == other => _ = given.next(),
            (None, None) => return true,
            _ => {
                let Some((after_star, rest)) = last_star.as_mut().filter(|(_, rest)| !rest.as_str().is_empty()) else {
                    return false;
                };
                rest.next();
                (wanted, given) = (after_star.clone(), rest.clone());
            }
        }
    }
}

fn equals(wanted: &Value, value: &Value) -> bool {
    match (wanted, value) {
        (Value::String(pattern), Value::String(text)) => fits(pattern, text),
        (_, Value::Array(all)) => all.iter().any(|value| equals(wanted, value)),
        _ => wanted == value || (wanted.is_f64() != value.is_f64() && wanted.as_f64() == value.as_f64()),
    }
}

fn compare(one: &Value, other: &Value) -> Ordering {
    let [one, other] = [one, other].map(|value| (value.as_bool(), value.as_str(), value.as_f64()));
    one.partial_cmp(&other).unwrap_or(Ordering::Equal)
}

fn with_id(id: &str, mut spec: Value) -> Value {
    spec.as_object_mut().map(|members| members.shift_insert(0, "id".to_owned(), id.into()));
    spec
}

impl Search {
    fn add(&mut self, place: usize, item: &Value) {
        let value = |term: &Value| item.pointer(text(&term["field"])).unwrap_or(&Value::Null);
        if self.filters.iter().all(|filter| equals(&filter["value"], value(filter))) {
            self.hits.push((place, self.orders.iter().map(|order| value(order).clone()).collect()));
        }
    }

    fn skipped(&self) -> usize {
        self.page.saturating_mul(self.size)
    }

    fn respond(mut self, item: &dyn Fn(usize) -> Value) -> Result<Response> {
        let (total, skipped) = self.total.map_or((self.hits.len(), self.skipped()), |total| (total, 0));
        Cause::NotFound.unless(total > 0, "the search has found nothing")?;
        self.hits.sort_by(|(_, one), (_, other)| {
            let each = self.orders.iter().zip(one.iter().zip(other));
            each.fold(Ordering::Equal, |so_far, (order, (one, other))| {
                so_far.then(if order["direction"] == "desc" { compare(other, one) } else { compare(one, other) })
            })
        });
        let page = self.hits.iter().skip(skipped).take(self.size).map(|(place, _)| item(*place));
        Ok(json(200, object(&mut [("total", total.into()), ("result", page.collect())]).to_string()))
    }
}

impl Call<'_> {
    fn search(&self) -> Result<Search> {
        let terms = |name: &str, shape: &Shape| {
            let mut terms = Vec::new();
            for given in self.request.parameters.iter().filter(|one| one.name == name) {
                Cause::Invalid.unless(
                    terms.len() < TERMS_MAX && given.value.len() <= TERM_BYTES_MAX,
                    "a search has up to 16 filters and orders of 512 bytes each",
                )?;
                let mut term = parse(given.value.as_bytes()).unwrap_or_default();
                shape.check(&mut term, name)?;
                Cause::Invalid
                    .unless(text(&term["field"]).starts_with('/'), "field must be a JSON pointer, such as /ext/site")?;
                terms.push(term);
            }
            Result::Ok(terms)
        };
        let (filters, size_max) = (terms("filterJson", &FILTER)?, if self.has_details()? { 5000 } else { 200 });
        let is_scalar =
            |filter: &Value| matches!(filter["value"], Value::Bool(_) | Value::Number(_) | Value::String(_));
        Cause::Invalid.unless(
            filters.iter().all(is_scalar),
            "a filter needs a value that is a string, a number, true or false",
        )?;
        let (size, page) = (
            self.number("pageSize", 0..=size_max)?.unwrap_or(30),
            self.number("pageOffset", 0..=i32::MAX.into())?.unwrap_or(0),
        );
        Ok(Search {
            filters,
            orders: terms("sortJson", &ORDER)?,
            size: size as usize,
            page: page as usize,
            hits: Vec::new(),
            total: None,
        })
    }

    /// Whether the caller wants the members that Hono does not have.
    fn has_details(&self) -> Result<bool> {
        Ok(self.flag("details")? == Some(true))
    }

    pub(super) fn search_tenants(&self) -> Result<Response> {
        let (mut search, mut tenants, has_details) = (self.search()?, self.registry.tenants(), self.has_details()?);
        let sees_all = self.devices.cluster.broker.may(self.actor, Permission::AlterCluster);
        tenants.retain(|tenant| sees_all || self.owns(tenant));
        tenants.sort_by(|one, other| one.id.cmp(&other.id));
        let item = |place: usize| with_id(&tenants[place].id, tenants[place].spec().clone());
        (0..tenants.len()).for_each(|place| search.add(place, &item(place)));
        search.respond(&|place| {
            let (tenant, mut item) = (&tenants[place], item(place));
            if has_details {
                (item["user"], item["edge"], item["from-core"]) =
                    (tenant.row["user"].clone(), tenant.edge().into(), tenant.is_from_core.into());
                item["administrators"] = tenant.administrators().into();
                item["edges"] = tenant.edges().into();
                item["devices"] = self.registry.read(|view| view.device_count(tenant)).into();
            }
            item
        })
    }

    pub(super) async fn search_devices(&self) -> Result<Response> {
        let (mut search, tenant, wants_gateways, has_details) =
            (self.search()?, self.tenant()?, self.flag("isGateway")?, self.has_details()?);
        let is_plain = search.filters.is_empty() && search.orders.is_empty() && wants_gateways.is_none();
        let mut rows: Vec<_> = self.registry.read(|view| {
            // The rows of one table are already in order.
            search.total = (is_plain && view.of_core.is_empty()).then(|| view.device_count(&tenant));
            let (skipped, size) = search.total.map_or((0, usize::MAX), |_| (search.skipped(), search.size));
            view.under(&tenant.key(DEVICE, "")).skip(skipped).take(size).collect()
        });
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        let item = |place: usize| with_id(&rows[place].0, parse(&rows[place].1).unwrap_or_default()["spec"].take());
        let mut gateways = BTreeSet::new();
        for (place, (id, _)) in rows.iter().enumerate() {
            let device = if is_plain { Value::Null } else { item(place) };
            let own = items(&device["memberOf"]).first().map(|_| id.as_str());
            gateways.extend(items(&device["via"]).iter().map(text).chain(own).map(str::to_owned));
            search.add(place, &device);
            consume_budget().await;
        }
        search
            .hits
            .retain(|(place, _)| wants_gateways.is_none_or(|wanted| gateways.contains(&rows[*place].0) == wanted));
        search.respond(&|place| {
            let mut item = item(place);
            if has_details {
                item["last-contact"] =
                    self.devices.activity.last_contact(&tenant, &rows[place].0).map(|(ms, _)| time(ms)).into();
                item["edge"] = tenant.edge_of(&item).into();
            }
            item
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_takes_as_much_as_the_rest_needs() {
        assert!(fits("*ab?", "aabxabü") && fits("*", "") && fits("a**c", "ac"));
        assert!(!fits("*ab", "aba") && !fits("?", "") && !fits("a.c", "abc"));
    }
}
