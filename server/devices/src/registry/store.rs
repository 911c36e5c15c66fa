//! Reads and writes the rows. At an edge, those of the core take precedence over the edge's own.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use serde_json::Value;
use tidemark_client::{
    RowChanges,
    wire::{
        devices::{CORE_REGISTRY_TOPIC, REGISTRY_TOPIC},
        edge::AlterNamespaceRequest,
    },
};
use tidemark_server_gateway::{LocalCluster, StateTable};
use tidemark_system::Mutex;

use super::{DEVICE, PackedRows, TENANT, Tenant, login_index::LoginIndex};
use crate::{
    error::{Cause, Result},
    listeners::Listeners,
    schema::parse,
};

const VERSION: u8 = 0;

pub(crate) struct Registry {
    pub cluster: Arc<LocalCluster>,
    pub own: StateTable<PackedRows>,
    pub(super) of_core: StateTable<PackedRows>,
    /// By `TENANT/UID/DEVICE/`. A change of the tenant wakes the listeners of all its devices.
    pub changes: Arc<Listeners>,
    /// Every message needs its tenant, so these stay parsed until their rows change.
    tenants: Arc<Mutex<BTreeMap<String, Arc<Tenant>>>>,
    /// The first login after a change of any tenant builds it again.
    login_index: Arc<Mutex<Option<Arc<LoginIndex>>>>,
    version: Arc<AtomicU64>,
    /// The number of devices in the own table, by the scope of their tenant.
    counts: Arc<Mutex<BTreeMap<String, usize>>>,
    /// The tenants of the rows that have changed since the last round of upkeep.
    pub(super) touched: Arc<Mutex<BTreeSet<String>>>,
}

/// The rows at one moment.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(super) registry: &'a Registry,
    pub own: &'a PackedRows,
    pub of_core: &'a PackedRows,
}

pub(crate) fn encode(mut row: Value) -> Option<Bytes> {
    row["v"] = VERSION.into();
    Some(Bytes::copy_from_slice(row.to_string().as_bytes()))
}

/// `path` is `TENANT/UID/DEVICE`.
fn count_device(counts: &mut BTreeMap<String, usize>, path: &str, is_added: bool) {
    let scope = path.match_indices('/').nth(1).map_or(path, |(end, _)| &path[..=end]);
    match counts.get_mut(scope) {
        Some(count) if is_added => *count += 1,
        None if is_added => _ = counts.insert(scope.to_owned(), 1),
        Some(count @ 2..) => *count -= 1,
        _ => _ = counts.remove(scope),
    }
}

impl Registry {
    pub fn start(cluster: Arc<LocalCluster>) -> Arc<Self> {
        let (changes, tenants, version): (Arc<Listeners>, Arc<Mutex<BTreeMap<_, _>>>, Arc<AtomicU64>) =
            Default::default();
        let touched = Arc::<Mutex<BTreeSet<_>>>::default();
        let (counts, login_index) = (Arc::<Mutex<_>>::default(), Arc::<Mutex<_>>::default());
        let [own, of_core] = [REGISTRY_TOPIC, CORE_REGISTRY_TOPIC].map(|topic| {
            let size = cluster.broker.metric("tidemark_devices_registry_bytes", "the size of the registry");
            let (touched, changes, tenants, version) =
                (touched.clone(), changes.clone(), tenants.clone(), version.clone());
            let (counts, login_index) = (counts.clone(), login_index.clone());
            StateTable::start_with_own_map(
                cluster.clone(),
                topic,
                size,
                Box::new(move |key, old, new| {
                    let (_, rest) = key.split_once('/').unwrap_or_default();
                    if topic == REGISTRY_TOPIC && key.starts_with(DEVICE) && old.is_some() != new.is_some() {
                        count_device(&mut counts.lock(), rest, new.is_some());
                    }
                    version.fetch_add(1, Ordering::Relaxed);
                    touched.lock().extend(rest.split('/').next().map(str::to_owned));
                    if key.starts_with(TENANT) {
                        tenants.lock().remove(rest);
                        *login_index.lock() = None;
                        changes.wake(Self::ANY_TENANT);
                    }
                    changes.wake(&[rest, "/"].concat());
                }),
            )
        });
        Arc::new(Self { cluster, own, of_core, changes, tenants, login_index, version, counts, touched })
    }

    /// The key of [`Self::changes`] for the changes of all tenants' own rows.
    pub const ANY_TENANT: &str = "/tenants/";

    /// Returns a number that grows with every change.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    pub fn read<T>(&self, read: impl FnOnce(View<'_>) -> T) -> T {
        read(View { registry: self, own: &self.own.table().map(), of_core: &self.of_core.table().map() })
    }

    pub fn tenant(&self, id: &str) -> Option<Arc<Tenant>> {
        self.read(|view| view.tenant(id))
    }

    pub fn tenants(&self) -> Vec<Arc<Tenant>> {
        self.read(|view| view.tenants())
    }

    pub fn login_index(&self) -> Arc<LoginIndex> {
        self.read(|view| {
            self.login_index.lock().get_or_insert_with(|| Arc::new(LoginIndex::of(&view.tenants()))).clone()
        })
    }

    /// Reads everything that was committed before the call.
    pub async fn refresh(&self) -> Result {
        self.of_core.refresh().await?;
        Ok(self.own.refresh().await?)
    }

    /// Commits what `decide` derives from the latest rows. It is called again if another writer is faster.
    pub async fn update(&self, decide: &mut (dyn FnMut(View<'_>) -> Result<RowChanges> + Send)) -> Result {
        // A refused request creates no topic.
        if self.cluster.broker.topic(REGISTRY_TOPIC).is_none() {
            self.read(&mut *decide)?;
            self.own.create().await?;
        }
        let mut result = Ok(());
        let mut changes = |own: &PackedRows| {
            let decided = decide(View { registry: self, own, of_core: &self.of_core.table().map() });
            result = decided.as_ref().map(drop).map_err(Clone::clone);
            decided.unwrap_or_default()
        };
        self.own.table().update_map(&mut changes).await?;
        result
    }

    /// Returns a version, or the id of a secret.
    pub fn random_id(&self) -> String {
        format!("{:016x}", self.cluster.client.environment().random().u64())
    }

    /// Returns the id of a tenant or a device whose creator has named none.
    pub fn new_uuid(&self) -> String {
        self.cluster.client.environment().random().uuid().to_string()
    }

    pub async fn alter_namespace(&self, request: AlterNamespaceRequest) -> Result {
        self.cluster.client.admin().alter_namespace(&request).await.map_err(|error| {
            let refusal = error.kafka_error().filter(|_| !error.retryable());
            refusal.map(|refusal| Cause::Conflict.because(refusal.to_string())).unwrap_or_else(|| error.into())
        })
    }
}

impl<'a> View<'a> {
    pub fn raw(&self, key: &str) -> Option<Bytes> {
        self.of_core.get(key).or_else(|| self.own.get(key))
    }

    pub fn row(&self, key: &str) -> Option<Value> {
        parse(&self.raw(key)?).filter(|row| row["v"] == VERSION)
    }

    pub fn spec(&self, key: &str) -> Option<Value> {
        Some(self.row(key)?["spec"].take())
    }

    /// Returns the rest of each key with a prefix, and its row. Those of the core come first.
    pub fn under(&self, prefix: &'a str) -> impl Iterator<Item = (String, Bytes)> {
        let is_visible = move |(rest, _): &(String, _)| {
            self.of_core.is_empty() || !self.of_core.contains_key(&[prefix, rest].concat())
        };
        self.of_core.under(prefix).chain(self.own.under(prefix).filter(is_visible))
    }

    pub fn tenant(&self, id: &str) -> Option<Arc<Tenant>> {
        let mut parsed = self.registry.tenants.lock();
        if !parsed.contains_key(id) {
            let key = [TENANT, id].concat();
            parsed.insert(id.to_owned(), Arc::new(Tenant::new(id, self.row(&key)?, self.of_core.contains_key(&key))));
        }
        parsed.get(id).cloned()
    }

    pub fn tenants(&self) -> Vec<Arc<Tenant>> {
        self.under(TENANT).filter_map(|(id, _)| self.tenant(&id)).collect()
    }

    pub fn device_count(&self, tenant: &Tenant) -> usize {
        let own = self.registry.counts.lock().get(&tenant.scope).copied().unwrap_or(0);
        let prefix = tenant.key(DEVICE, "");
        own + self.of_core.under(&prefix).filter(|(id, _)| !self.own.contains_key(&tenant.key(DEVICE, id))).count()
    }

    /// Whether the text begins with the scope of a tenant that exists.
    pub fn has_scope(&self, text: &str) -> bool {
        self.tenant(text.split('/').next().unwrap_or_default()).is_some_and(|tenant| text.starts_with(&tenant.scope))
    }
}
