//! Tracks whether this broker is the active controller, and delays its changes until it has applied all earlier ones.

use std::{sync::atomic::Ordering, time::Duration};

use tidemark_jobs::While;
use tokio::sync::MutexGuard;

use super::{controller::Controller, error::ControllerError, log::ProposeError};

/// How long a change waits for earlier proposals. It is short, because their own callers have already waited.
const SETTLED_WITHIN: Duration = Duration::from_secs(5);

/// This broker's role in changing the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// There is no other broker.
    Alone,
    /// This broker leads the metadata log.
    Active {
        /// The leader epoch.
        epoch: i32,
    },
    /// This broker follows the metadata log.
    Observer {
        /// The leader, if it is known.
        leader: Option<i32>,
    },
}

/// A role, with the log end offset at its beginning.
#[derive(Debug, Clone, Copy)]
pub(super) struct RolePeriod {
    pub(super) role: Role,
    /// Earlier controllers proposed the records below this offset.
    from_offset: i64,
}

impl RolePeriod {
    pub(super) const ALONE: Self = Self { role: Role::Alone, from_offset: 0 };
}

/// The guard of the change lock.
pub(super) type ChangeGuard<'a> = MutexGuard<'a, ()>;

impl Controller {
    /// Returns this broker's role.
    pub fn role(&self) -> Role {
        self.role_period.borrow().role
    }

    /// Resolves when the role differs from `known`.
    pub async fn role_changed(&self, known: Role) {
        // This cannot fail, because the controller owns the sender.
        let _ = self.role_period.subscribe().wait_for(|role_period| role_period.role != known).await;
    }

    /// Makes the active controller the owner of a job.
    #[doc(hidden)]
    pub fn while_active(&self) -> While<'_> {
        While::new(self.role_period.subscribe(), || self.active_controller() == Some(self.config.node_id))
    }

    /// Returns the id of the active controller, if it is known.
    pub fn active_controller(&self) -> Option<i32> {
        match self.role() {
            Role::Alone | Role::Active { .. } => Some(self.config.node_id),
            Role::Observer { leader } => leader,
        }
    }

    /// Awaits a call to the controller `called`, and gives it up once another one is elected. A machine that has lost its
    /// power closes no connection, so the call would take its whole timeout. It must be safe to repeat.
    #[doc(hidden)]
    pub async fn unless_replaced<T>(&self, called: i32, call: impl Future<Output = T>) -> Option<T> {
        let replaced = async {
            let mut roles = self.role_period.subscribe();
            while self.active_controller().is_none_or(|active| active == called) {
                // This cannot fail, because the controller owns the sender.
                let _ = roles.changed().await;
            }
        };
        tokio::select! {
            biased;
            response = call => Some(response),
            () = replaced => None,
        }
    }

    /// Applies a leadership change of the metadata log. A new controller has no heartbeats yet, so it gives every
    /// broker a full session.
    pub fn set_role(&self, role: Role) {
        let began = role != self.role() && matches!(role, Role::Active { .. });
        if began {
            self.restart_sessions();
            self.since_snapshot.store(self.log.size_bytes(), Ordering::Relaxed);
        }
        let from_offset = if began { self.log.end_offset() } else { self.role_period.borrow().from_offset };
        self.role_period.send_replace(RolePeriod { role, from_offset });
    }

    /// Waits until the image contains all records that were in the log when this broker became the controller.
    ///
    /// # Errors
    /// [`ProposeError::NotController`].
    #[doc(hidden)]
    pub async fn lead(&self) -> Result<(), ControllerError> {
        let role_period = *self.role_period.borrow();
        self.see(role_period.role, role_period.from_offset).await
    }

    /// Waits until the image contains all records below `offset`. Fails if the role changes.
    async fn see(&self, role: Role, offset: i64) -> Result<(), ControllerError> {
        match role {
            Role::Alone => return Ok(()),
            Role::Active { .. } => {
                tokio::select! {
                    biased;
                    () = self.image.reached(offset) => return Ok(()),
                    () = self.role_changed(role) => {}
                }
            }
            Role::Observer { .. } => {}
        }
        let leader = self.active_controller().filter(|leader| *leader != self.config.node_id);
        Err(ProposeError::NotController { leader }.into())
    }

    /// Takes the change lock, which the caller must hold until its records are proposed. An abandoned proposal may
    /// still be committed, so this also waits until the image contains the whole log. It needs the lease, because a
    /// refusal is never proposed, and a controller that wakes from a freeze would base it on an old image.
    ///
    /// # Errors
    /// [`ProposeError::NotController`].
    pub(super) async fn lock_changes(&self) -> Result<ChangeGuard<'_>, ControllerError> {
        let guard = self.change_lock.lock().await;
        let role = self.role();
        let settled = tokio::time::timeout(SETTLED_WITHIN, self.see(role, self.log.end_offset())).await;
        settled.unwrap_or_else(|_| Err(ProposeError::NotController { leader: None }.into()))?;
        if role != Role::Alone && !self.log.has_lease().await {
            return Err(ProposeError::NotController { leader: None }.into());
        }
        Ok(guard)
    }
}
