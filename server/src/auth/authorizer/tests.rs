//! Compares the authorizer with a reference that scans all ACLs, on seeded random sets of ACLs.
//!
//! The environment variable `ACL_SETS` sets the number of sets.

use proptest::{
    prelude::Rng,
    test_runner::{RngAlgorithm, TestRng},
};

use super::*;
use crate::metadata::Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};

/// Prefixes of each other and names between them, which broke Kafka's ordered lookup (KAFKA-7702, KAFKA-14265).
const NAMES: &[&str] = &["*", "*f", "f", "fo", "foo", "fooa", "foobar", "fé", "g"];
const TYPES: &[ResourceType] = &[ResourceType::Topic, ResourceType::Topic, ResourceType::Group];
const OPERATIONS: &[Operation] = &[All, Read, Write, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
/// A client's address, and the host by which ACLs name it.
const ADDRESSES: &[(&str, &str)] =
    &[("10.0.0.1", "10.0.0.1"), ("::ffff:10.0.0.1", "10.0.0.1"), ("::1", "0:0:0:0:0:0:0:1")];

fn reference(
    settings: &Authorizer,
    acls: &[Acl],
    (principal, host): (&str, &str),
    operation: Operation,
    (resource_type, name): (ResourceType, &str),
) -> bool {
    if settings.super_users.contains(principal) {
        return true;
    }
    let covering = acls.iter().filter(|acl| acl.resource_type == resource_type).filter(|acl| match acl.pattern_type {
        PatternType::Literal => acl.name == name || acl.name == "*",
        PatternType::Prefixed => name.starts_with(&acl.name),
    });
    if covering.clone().count() == 0 {
        return settings.allow_if_no_acl;
    }
    let own =
        covering.filter(|acl| [principal, "User:*"].contains(&&*acl.principal) && [host, "*"].contains(&&*acl.host));
    let has = |permission, operations: &[Operation]| {
        own.clone().any(|acl| acl.permission == permission && operations.contains(&acl.operation))
    };
    let implying: &[Operation] = match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    !has(Permission::Deny, &[operation, All])
        && (has(Permission::Allow, &[operation, All]) || has(Permission::Allow, implying))
}

fn pick<T: Clone>(random: &mut TestRng, values: &[T]) -> T {
    values[random.next_u32() as usize % values.len()].clone()
}

/// Builds a list and an index by the same insertions and removals.
fn random_acls(random: &mut TestRng) -> (Vec<Acl>, AclIndex) {
    let (mut list, mut index) = (Vec::new(), AclIndex::default());
    for _ in 0..random.next_u32() % 32 {
        let acl = Acl {
            resource_type: pick(random, TYPES),
            pattern_type: pick(random, PatternType::VALUES),
            name: pick(random, NAMES).into(),
            principal: pick(random, &["User:a", "User:b", "User:*", "Group:a"]).into(),
            host: pick(random, &["*", "*", "10.0.0.1", "0:0:0:0:0:0:0:1"]).into(),
            operation: pick(random, OPERATIONS),
            permission: pick(random, Permission::VALUES),
        };
        index.insert(&acl);
        list.push(acl);
        if pick(random, &[true, false, false]) {
            let removed = pick(random, &list);
            index.remove(&removed);
            list.retain(|acl| *acl != removed);
        }
    }
    (list, index)
}

#[test]
fn the_authorizer_agrees_with_the_reference() {
    let sets: u64 = std::env::var("ACL_SETS").map_or(3000, |sets| sets.parse().unwrap());
    let names: Vec<String> =
        NAMES.iter().chain(&[""]).flat_map(|name| [name.to_string(), format!("{name}x")]).collect();
    let random = &mut TestRng::from_seed(RngAlgorithm::XorShift, b"authorizer tests");
    let mut outcomes = [0_u64; 2];
    for set in 0..sets {
        let (list, index) = random_acls(random);
        let super_users = [pick(random, &["User:a", "User:A", "User:c", "User:*"]).to_owned()].into();
        let settings = Authorizer { super_users, allow_if_no_acl: pick(random, &[true, false]) };
        let principal = Principal::user(pick(random, &["a", "b"]));
        let ((address, host), operation) = (pick(random, ADDRESSES), pick(random, &OPERATIONS[1..]));
        let permissions = settings.permissions(&index, &principal, address.parse().unwrap());
        let mut any_topic = false;
        for name in &names {
            let expected =
                reference(&settings, &list, (principal.as_str(), host), operation, (ResourceType::Topic, name));
            let found = permissions.allows(operation, ResourceType::Topic, name);
            assert_eq!(found, expected, "set {set}: {principal} at {address}, {operation:?} on {name}: {list:#?}");
            any_topic |= expected;
            outcomes[usize::from(expected)] += 1;
        }
        assert_eq!(permissions.allows_any_topic(operation), any_topic, "set {set}: {operation:?}: {list:#?}");
    }
    assert!(outcomes.iter().all(|count| *count > sets), "both outcomes must be frequent: {outcomes:?}");
}
