//! What an operator does: backups, balancing, checks, settings from the environment, and the console's routes.

mod admin_routes;
mod backup_files;
mod backups;
mod balance;
mod environment;
mod health;
mod restores;
pub mod setup;
