//! Finds the quotas that apply to a client, in Kafka's order of precedence (KIP-55).

use std::net::IpAddr;

use tidemark_wire::tenancy::PAYER_PREFIX;

use crate::metadata::{EntityType, Image, QuotaEntity};

/// The quantity that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QuotaKind {
    /// Bytes of produce requests.
    Produce,
    /// Bytes of fetch responses.
    Fetch,
    /// Time spent in request handlers, in hundredths of a second.
    RequestTime,
    /// Partitions created or deleted.
    Mutations,
    /// New connections from one address.
    Connections,
}

impl QuotaKind {
    const OF_CLIENTS: [Self; 4] = [Self::Produce, Self::Fetch, Self::RequestTime, Self::Mutations];

    fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }
}

/// One quota as it applies to one client.
#[derive(Debug, Clone, PartialEq)]
pub struct Quota {
    pub(super) kind: QuotaKind,
    pub(super) per_second: f64,
    /// The names that clients must have in common to share the quota.
    pub(super) shared_by: Vec<(EntityType, String)>,
}

impl Quota {
    /// The `connection_creation_rate` of this address, or else the default for addresses.
    pub fn of_address(image: &Image, address: IpAddr) -> Option<Self> {
        let (kind, address) = (QuotaKind::Connections, address.to_canonical());
        let is_own = |name: &String| name.parse::<IpAddr>().is_ok_and(|named| named.to_canonical() == address);
        // Addresses sort after all other entities, and the default sorts first among them.
        let mut entities = image.quota_entries().range(QuotaEntity::from([(EntityType::Ip, None)])..);
        let (_, values) = entities.rfind(|(entity, _)| entity.values().flatten().all(is_own))?;
        let shared_by = vec![(EntityType::Ip, address.to_string())];
        Some(Self { kind, per_second: values.get(kind.key())?.get(), shared_by })
    }
}

/// The members of a tenant share its quotas, unless an operator has given one its own. Otherwise further users would multiply them.
fn payer_of(image: &Image, user: &str) -> Option<String> {
    let tenant = image.tenants().with_prefix_of(user).filter(|_| image.tenants().is_member(user))?;
    let own = QuotaEntity::from([(EntityType::User, Some(user.to_owned()))]);
    (!image.quota_entries().contains_key(&own)).then(|| format!("{PAYER_PREFIX}{}", tenant.name))
}

/// All quotas of one user and client id, most specific first.
#[derive(Debug, Clone, Default)]
pub struct ClientQuotas(Vec<Quota>);

impl ClientQuotas {
    /// Looks up the quotas. This allocates nothing in a cluster without quotas.
    pub fn find(image: &Image, user: &str, client_id: &str) -> Self {
        let mut quotas = Vec::new();
        if image.quota_entries().is_empty() {
            return Self(quotas);
        }
        let payer = payer_of(image, user);
        let user = payer.as_deref().unwrap_or(user);
        // Each part of an entity has the client's own name, is the default, or is absent.
        let variants = |part, name: &str| [Some((part, Some(name.to_owned()))), Some((part, None)), None];
        for user_part in variants(EntityType::User, user) {
            for client_part in variants(EntityType::ClientId, client_id) {
                let entity: QuotaEntity = user_part.clone().into_iter().chain(client_part).collect();
                let Some(values) = image.quota_entries().get(&entity) else { continue };
                let named =
                    |part: &EntityType| (*part, if *part == EntityType::User { user } else { client_id }.to_owned());
                quotas.extend(QuotaKind::OF_CLIENTS.into_iter().filter_map(|kind| {
                    let per_second = values.get(kind.key())?.get();
                    Some(Quota { kind, per_second, shared_by: entity.keys().map(named).collect() })
                }));
            }
        }
        Self(quotas)
    }

    /// The quota of this kind that takes precedence.
    pub fn get(&self, kind: QuotaKind) -> Option<&Quota> {
        self.0.iter().find(|quota| quota.kind == kind)
    }

    /// Whether the client has no quota at all.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{
        EntityType::{ClientId, Ip, User},
        MetadataRecord, QuotaValue,
    };

    fn set(image: &mut Image, entity: &[(EntityType, Option<&str>)], kind: QuotaKind, value: f64) {
        let entity = entity.iter().map(|(part, name)| (*part, name.map(str::to_owned))).collect();
        image.apply(&MetadataRecord::ClientQuota { entity, key: kind.key().into(), value: QuotaValue::new(value) });
    }

    #[test]
    fn each_more_specific_quota_takes_precedence() {
        let (user, client) = ((User, Some("u")), (ClientId, Some("c")));
        let ascending: [(&[_], &str); 8] = [
            (&[(ClientId, None)], "c"),
            (&[client], "c"),
            (&[(User, None)], "u"),
            (&[(User, None), (ClientId, None)], "uc"),
            (&[(User, None), client], "uc"),
            (&[user], "u"),
            (&[user, (ClientId, None)], "uc"),
            (&[user, client], "uc"),
        ];
        let mut image = Image::default();
        set(&mut image, &[user, client], QuotaKind::Fetch, 99.0);
        for (value, (entity, shared_by)) in (1..).map(f64::from).zip(ascending) {
            set(&mut image, entity, QuotaKind::Produce, value);
            let quota = ClientQuotas::find(&image, "u", "c").get(QuotaKind::Produce).cloned().unwrap();
            let names: String = quota.shared_by.into_iter().map(|(_, name)| name).collect();
            assert_eq!((quota.per_second, names.as_str()), (value, shared_by));
        }
    }

    #[test]
    fn an_address_has_its_own_quota_or_the_default() {
        let rate = |image: &Image, address: &str| Some(Quota::of_address(image, address.parse().unwrap())?.per_second);
        let mut image = Image::default();
        set(&mut image, &[(Ip, Some("0:0:0:0:0:0:0:1"))], QuotaKind::Connections, 1.0);
        assert_eq!(rate(&image, "::2"), None);
        set(&mut image, &[(Ip, None)], QuotaKind::Connections, 2.0);
        assert_eq!((rate(&image, "::1"), rate(&image, "::2")), (Some(1.0), Some(2.0)));
    }
}
