//! The subcommands of `tidemark user`. A user has one credential for each SCRAM mechanism.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use serde_json::json;
use tidemark_client::{Admin, ClientError, admin::AclFilter, error::Subject, wire::scram::Mechanism};
use tidemark_messages::access::{AlterAccessRequest, LOG_OUT};

use super::password;
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
};

const CREATE_EXAMPLES: &str = r#"Examples:
  tidemark user create alice                           prompts for the password
  tidemark user create alice --password-file secret.txt

With --json:
  {"user":"alice","result":"added"}"#;

const PASSWORD_EXAMPLES: &str = r#"Examples:
  tidemark user password alice                      prompts for the new password
  tidemark user password alice < secret.txt
  tidemark user password alice --logout             also ends the connections that have used the old one

Every user may change its own password.

With --json:
  {"user":"alice","result":"updated"}"#;

const LIST_EXAMPLES: &str = r#"Examples:
  tidemark user list

With --json, a line per user:
  {"user":"alice","mechanisms":["SCRAM-SHA-256","SCRAM-SHA-512"]}"#;

const DELETE_EXAMPLES: &str = r#"Examples:
  tidemark user delete alice                        ends its connections, and prevents new logins
  tidemark acl delete alice --all                   keeps its ACLs from the next user with this name
  tidemark mqtt delete lamp --user alice            does the same for an MQTT session

A tenant's user loses its ACLs and quotas with its password.

With --json:
  {"user":"alice","result":"removed"}"#;

const LOGOUT_EXAMPLES: &str = r#"Examples:
  tidemark user logout alice
  tidemark user logout CN=billing

The user can log in again. With --json:
  {"user":"alice","result":"logged out"}"#;

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Creates a user who can log in with SCRAM, PLAIN or HTTP Basic
    #[command(after_help = CREATE_EXAMPLES)]
    Create(SetPassword),
    /// Lists the users who have a password
    #[command(after_help = LIST_EXAMPLES)]
    List(List),
    /// Changes a user's password
    #[command(after_help = PASSWORD_EXAMPLES)]
    Password {
        #[command(flatten)]
        change: SetPassword,
        /// End the user's open connections
        #[arg(long)]
        logout: bool,
    },
    /// Ends all connections of a user, on every broker and protocol
    #[command(after_help = LOGOUT_EXAMPLES)]
    Logout(User),
    /// Deletes a user's password and ends its connections; its ACLs, quotas and MQTT sessions remain
    #[command(after_help = DELETE_EXAMPLES)]
    Delete(User),
}

impl UserCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(command) => connect::run(command.add()),
            Self::List(command) => connect::run(command.run()),
            Self::Password { change, logout } => connect::run(change.change(logout)),
            Self::Logout(user) => connect::run(user.log_out()),
            Self::Delete(user) => connect::run(user.remove()),
        }
    }
}

/// Parses a user name, with or without the prefix `User:`.
pub(crate) fn user_name(text: &str) -> Result<String, String> {
    let name =
        text.split_once(':').filter(|(kind, _)| kind.eq_ignore_ascii_case("User")).map_or(text, |(_, name)| name);
    if name.is_empty() || name.trim() != name || name.contains(char::is_control) {
        return Err("a user name must not be empty, have spaces around it or contain control characters".to_owned());
    }
    Ok(name.to_owned())
}

#[derive(Debug, Args)]
pub(crate) struct User {
    /// The user's name
    #[arg(value_name = "USER", value_parser = user_name)]
    name: String,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl User {
    async fn remove(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        for mechanism in self.require(&admin).await? {
            self.unless_cut_off(admin.delete_scram_credential(&self.name, mechanism).await)?;
        }
        let principal = format!("User:{}", self.name);
        if !self.is_caller()
            && admin
                .describe_acls(&AclFilter::default())
                .await
                .is_ok_and(|all| all.iter().any(|acl| acl.principal == principal))
        {
            output::note(&format!(
                "the next user with this name gets its ACLs and any tenant that it administers; `tidemark acl delete {0} --all` and \
                 `tidemark tenant set TENANT --remove-administrator {0}` prevent that",
                self.name
            ));
        }
        self.report("removed")
    }

    async fn log_out(self) -> Result<(), Failure> {
        self.end_logins(&self.bootstrap.client().await?.admin()).await?;
        self.report("logged out")
    }

    async fn end_logins(&self, admin: &Admin) -> Result<(), Failure> {
        let request = AlterAccessRequest { action: LOG_OUT, name: self.name.clone(), ..Default::default() };
        let Some(response) = self.unless_cut_off(admin.send_to_controller(&request).await)? else { return Ok(()) };
        Ok(Admin::check(Subject::Named(format!("user {}", self.name)), response.error_code, response.error_message)?)
    }

    /// Whether the command itself logs in as this user.
    fn is_caller(&self) -> bool {
        self.bootstrap.config().security().login().and_then(|login| login.user()) == Some(&self.name)
    }

    /// A user that ends its own logins may lose its connection before the response.
    fn unless_cut_off<T>(&self, result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
        match result {
            Err(ClientError::Disconnected { .. }) if self.is_caller() => Ok(None),
            result => result.map(Some),
        }
    }

    async fn mechanisms(&self, admin: &Admin) -> Result<Vec<Mechanism>, ClientError> {
        let credentials = admin.describe_scram_credentials().await?.into_iter();
        Ok(credentials
            .filter(|credential| credential.user == self.name)
            .map(|credential| credential.mechanism)
            .collect())
    }

    /// Returns the mechanisms of a user who must exist.
    async fn require(&self, admin: &Admin) -> Result<Vec<Mechanism>, Failure> {
        let mechanisms = self.mechanisms(admin).await?;
        if mechanisms.is_empty() {
            return Err(
                Failure::new(format!("user {} does not exist", self.name)).next("`tidemark user list` shows the users")
            );
        }
        Ok(mechanisms)
    }

    fn report(&self, result: &str) -> Result<(), Failure> {
        let object = json!({ "user": self.name, "result": result });
        Ok(output::result(self.json, &object, &format!("user {} {result}", self.name))?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetPassword {
    /// Read the password from the first line of this file [default: prompt, or read piped input]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The iteration count of the password hash, from 4096 to 16384
    #[arg(long, value_name = "N", default_value_t = 4096, value_parser = value_parser!(u32).range(4096..=16384))]
    iterations: u32,
    #[command(flatten)]
    user: User,
}

impl SetPassword {
    async fn add(self) -> Result<(), Failure> {
        let admin = self.user.bootstrap.client().await?.admin();
        if !self.user.mechanisms(&admin).await?.is_empty() {
            return Err(Failure::new(format!("user {} already exists", self.user.name))
                .next("`tidemark user password` changes the password"));
        }
        self.store(&admin).await?;
        self.user.report("added")
    }

    async fn change(self, logout: bool) -> Result<(), Failure> {
        let admin = self.user.bootstrap.client().await?.admin();
        if !self.user.is_caller() {
            self.user.require(&admin).await?;
        }
        self.store(&admin).await?;
        if logout {
            self.user.end_logins(&admin).await?;
        }
        self.user.report("updated")
    }

    async fn store(&self, admin: &Admin) -> Result<(), Failure> {
        if !self.user.bootstrap.protects_passwords(&admin.describe_cluster().await?) {
            return Err(Failure::new("the credential would cross the network unencrypted")
                .next("connect with TLS: --client-config certs/admin/client.properties"));
        }
        let password = password::read(&self.user.name, self.password_file.as_deref())?;
        // The protocol allows only one change per user in a request.
        let set =
            |mechanism| admin.set_scram_credential(&self.user.name, mechanism, password.expose(), self.iterations);
        set(Mechanism::Sha256).await?;
        set(Mechanism::Sha512).await.map_err(|error| {
            Failure::new(error)
                .next("only SCRAM-SHA-256 has the new password; set it again with `tidemark user password`")
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let credentials = self.bootstrap.client().await?.admin().describe_scram_credentials().await?;
        if credentials.is_empty() && !self.json {
            output::note("no users; `tidemark user create NAME` adds one");
        }
        let rows = credentials.chunk_by(|one, next| one.user == next.user).map(|credentials| {
            let user = credentials[0].user.clone();
            let mechanisms: Vec<_> = credentials.iter().map(|credential| credential.mechanism.name()).collect();
            (json!({ "user": user, "mechanisms": mechanisms }), [user, mechanisms.join(",")])
        });
        Ok(output::list(self.json, ["USER", "MECHANISMS"], rows)?)
    }
}
