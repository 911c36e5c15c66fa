//! Values that the upper modules of a crate keep in an object of a lower one, which does not know their types.

use std::{any::Any, sync::Arc};

use crate::Mutex;

/// At most one value of each type. A value is created at its first use, so an unused one takes no memory.
#[derive(Debug, Default)]
pub struct States(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl States {
    /// Returns the value of a type.
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut states = self.0.lock();
        let known = states.iter().find(|state| state.is::<T>());
        known.and_then(|state| Arc::clone(state).downcast().ok()).unwrap_or_else(|| {
            let state = Arc::<T>::default();
            states.push(state.clone());
            state
        })
    }
}
