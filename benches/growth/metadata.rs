//! Jobs beside many topics, ACLs, users, quotas and groups.

use tidemark_client::{
    admin::{Acl, AclOperation, AclPermission, NewTopic, PatternType, QuotaEntity, QuotaName, ResourceType},
    wire::scram::Mechanism,
};

use crate::{Site, rig::Failure};

pub fn add_topics(site: &Site, numbers: std::ops::Range<usize>) -> Result<(), Failure> {
    for topics in Vec::from_iter(numbers.map(|number| NewTopic::new(format!("t{number}")))).chunks(500) {
        for (_, created) in site.runtime.block_on(site.client.admin().create_topics(topics, false))? {
            created?;
        }
    }
    Ok(())
}

/// Does the job `count` times first.
fn one_more(site: &Site, count: usize, job: impl Fn(usize) -> Result<(), Failure>) -> Result<f64, Failure> {
    (0..count).try_for_each(&job)?;
    site.measure(10, |number| job(count + number))
}

pub fn create_topic(site: &Site, count: usize) -> Result<f64, Failure> {
    add_topics(site, 0..count)?;
    site.measure(10, |number| add_topics(site, count + number..count + number + 1))
}

pub fn get(site: &Site, topics: usize, path: &str) -> Result<f64, Failure> {
    add_topics(site, 0..topics)?;
    site.measure(5, |_| site.call("GET", path).map(drop))
}

pub fn create_acl(site: &Site, count: usize) -> Result<f64, Failure> {
    let acl = |number| Acl {
        resource_type: ResourceType::Topic,
        name: format!("t{number}"),
        pattern: PatternType::Literal,
        principal: format!("User:u{number}"),
        host: "*".to_owned(),
        operation: AclOperation::Write,
        permission: AclPermission::Allow,
    };
    let create = |acls: &[Acl]| Ok::<_, Failure>(site.runtime.block_on(site.client.admin().create_acls(acls))?);
    Vec::from_iter((0..count).map(acl)).chunks(2000).try_for_each(create)?;
    site.measure(10, |number| create(&[acl(count + number)]))
}

pub fn add_user(site: &Site, count: usize) -> Result<f64, Failure> {
    let admin = site.client.admin();
    one_more(site, count, |number| {
        Ok(site.runtime.block_on(admin.set_scram_credential(
            &format!("u{number}"),
            Mechanism::Sha256,
            "secret",
            4096,
        ))?)
    })
}

pub fn set_quota(site: &Site, count: usize) -> Result<f64, Failure> {
    one_more(site, count, |number| {
        let user = QuotaEntity { user: Some(QuotaName::Named(format!("u{number}"))), ..QuotaEntity::default() };
        Ok(site.runtime.block_on(site.client.admin().alter_quotas(&user, &[("producer_byte_rate", Some(1e6))]))?)
    })
}

fn commit(site: &Site, group: usize) -> Result<(), Failure> {
    let committed =
        site.runtime.block_on(site.client.admin().set_group_offsets(&format!("g{group}"), &[("t0", 0, 0)]))?;
    Ok(committed.into_iter().try_for_each(|(.., result)| result)?)
}

pub fn commit_offset(site: &Site, count: usize) -> Result<f64, Failure> {
    add_topics(site, 0..1)?;
    one_more(site, count, |group| commit(site, group))
}

pub fn show_group(site: &Site, count: usize) -> Result<f64, Failure> {
    add_topics(site, 0..1)?;
    (0..count).try_for_each(|group| commit(site, group))?;
    site.measure(5, |_| site.call("GET", "/v1/admin/groups:describe?group=g0").map(drop))
}
