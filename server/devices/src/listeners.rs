//! Wakes the tasks that are interested in a key, and no others.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_system::Mutex;
use tokio::sync::Notify;

/// The second part of a map key is the address of the value.
#[derive(Default)]
pub(crate) struct Listeners(Mutex<BTreeMap<(String, usize), Arc<Notify>>>);

/// The interest in one key, which ends when this is dropped.
pub(crate) struct Listening<'a>(&'a Listeners, (String, usize));

impl Listeners {
    pub fn listen(&self, key: String, wake: &Arc<Notify>) -> Listening<'_> {
        let key = (key, Arc::as_ptr(wake).addr());
        self.0.lock().insert(key.clone(), wake.clone());
        Listening(self, key)
    }

    /// Wakes the listeners of all keys with a prefix.
    pub fn wake(&self, prefix: &str) {
        let all = self.0.lock();
        all.range((prefix.to_owned(), 0)..)
            .take_while(|((key, _), _)| key.starts_with(prefix))
            .for_each(|(_, wake)| wake.notify_one());
    }
}

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
