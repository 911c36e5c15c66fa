//! All ACLs of a cluster, indexed so that a check needs a few lookups however many ACLs there are.
//!
//! The index is part of the image, so a reader never sees half of a change.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::{
    acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD},
    shared_map::update,
};

/// ACLs grouped by principal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclsByPrincipal(Map<String, Set<Arc<Acl>>>);

impl AclsByPrincipal {
    /// The ACLs that name exactly this principal.
    pub fn of<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a Acl> + use<'a> {
        self.0.get(principal).into_iter().flatten().map(|acl| &**acl)
    }

    /// Those of them that are on MQTT filters, each with its filter.
    pub fn on_filters<'a>(&'a self, principal: &str) -> impl Iterator<Item = (&'a Acl, &'a str)> + use<'a> {
        static FIRST: LazyLock<Acl> = LazyLock::new(|| Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: tidemark_wire::mqtt::ACL_PREFIX.to_owned(),
            principal: String::new(),
            host: String::new(),
            operation: Operation::All,
            permission: Permission::Deny,
        });
        let later = self.0.get(principal).into_iter().flat_map(|acls| acls.range::<Acl, _>(&*FIRST..));
        later.map_while(|acl| Some((&**acl, acl.mqtt_filter()?)))
    }

    /// The ACLs of all principals.
    pub fn all(&self) -> impl Iterator<Item = &Acl> {
        self.0.values().flatten().map(|acl| &**acl)
    }

    fn insert(&mut self, acl: &Arc<Acl>) {
        update(&mut self.0, acl.principal.clone(), |acls| acls.insert_mut(acl.clone()));
    }

    fn remove(&mut self, acl: &Acl) {
        update(&mut self.0, acl.principal.clone(), |acls| _ = acls.remove_mut(acl));
    }
}

/// The ACLs of one resource type and one pattern type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Patterns {
    by_name: Map<String, AclsByPrincipal>,
    /// The number of ACLs for each length of name. Only prefixes of these lengths have to be looked up.
    name_lengths: BTreeMap<usize, usize>,
}

/// A set of ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclIndex {
    all: Set<Arc<Acl>>,
    by_principal: AclsByPrincipal,
    patterns: BTreeMap<(ResourceType, PatternType), Patterns>,
}

impl AclIndex {
    /// Adds an ACL unless it is already present.
    pub fn insert(&mut self, acl: &Acl) {
        let acl = Arc::new(acl.clone());
        if self.all.contains(&acl) {
            return;
        }
        self.all.insert_mut(acl.clone());
        self.by_principal.insert(&acl);
        let patterns = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        update(&mut patterns.by_name, acl.name.clone(), |acls| acls.insert(&acl));
        *patterns.name_lengths.entry(acl.name.len()).or_default() += 1;
    }

    /// Removes an ACL if it is present.
    pub fn remove(&mut self, acl: &Acl) {
        let key = (acl.resource_type, acl.pattern_type);
        let (true, Some(patterns)) = (self.all.remove_mut(acl), self.patterns.get_mut(&key)) else { return };
        self.by_principal.remove(acl);
        update(&mut patterns.by_name, acl.name.clone(), |acls| acls.remove(acl));
        if let Some(count @ 2..) = patterns.name_lengths.remove(&acl.name.len()) {
            patterns.name_lengths.insert(acl.name.len(), count - 1);
        }
        if patterns.by_name.is_empty() {
            self.patterns.remove(&key);
        }
    }

    /// Whether exactly this ACL is present.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.all.contains(acl)
    }

    /// All ACLs, sorted by resource.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Acl> {
        self.all.iter().map(|acl| &**acl)
    }

    /// All ACLs, grouped by principal.
    pub fn by_principal(&self) -> &AclsByPrincipal {
        &self.by_principal
    }

    /// The ACLs of each pattern that matches this resource. No item is empty.
    pub fn covering(&self, resource_type: ResourceType, name: &str) -> impl Iterator<Item = &AclsByPrincipal> {
        let patterns = |pattern_type| self.patterns.get(&(resource_type, pattern_type)).into_iter();
        let literal = patterns(PatternType::Literal)
            .flat_map(move |patterns| [name, WILDCARD].into_iter().filter_map(|name| patterns.by_name.get(name)));
        let prefixed = patterns(PatternType::Prefixed).flat_map(move |patterns| {
            let lengths = patterns.name_lengths.range(..=name.len());
            lengths.filter_map(move |(len, _)| patterns.by_name.get(name.get(..*len)?))
        });
        literal.chain(prefixed)
    }
}
