//! The login of a client at a cluster with users. No option takes a password, because other users can read a command line.

use std::ffi::OsString;

use netbelt_base::escape::escaped;
use netbelt_cli::{Failure, Kind};
use netbelt_client::{Client, CredentialsError, Error, Login};

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct LoginOptions {
    /// Log in with this file from raft-ctl user add, and not with the key's token. Or set NETBELT_USER and NETBELT_PASSWORD
    #[arg(long, env = "NETBELT_CREDENTIALS", value_name = "FILE", hide_env_values = true, hide_short_help = true)]
    credentials: Option<OsString>,
}

impl LoginOptions {
    pub(super) const ID: &str = "credentials";

    /// An empty variable counts as unset.
    pub(super) fn apply(&self, client: Client) -> Result<Client, Failure> {
        if let Some(path) = self.credentials.as_ref().filter(|path| !path.is_empty()) {
            return client.with_credentials_file(path).map_err(|error| match error {
                CredentialsError::Exposed(..) => Failure::of(Kind::Usage, error).remedy(". Run chmod 600 on it"),
                CredentialsError::Invalid(..) => {
                    Failure::of(Kind::Usage, error).remedy(". Use a file from raft-ctl user add")
                }
                _ => Failure::of(Kind::Local, error),
            });
        }
        let text = |name| {
            let value = std::env::var_os(name).filter(|value| !value.is_empty());
            value.map(OsString::into_string).transpose().or(Err(Failure::usage(format!("{name} is not UTF-8"))))
        };
        match (text("NETBELT_USER")?, text("NETBELT_PASSWORD")?) {
            (None, None) => Ok(client),
            (Some(name), _) if name.contains(':') => {
                Err(Failure::usage("NETBELT_USER has a colon. Put the password into NETBELT_PASSWORD"))
            }
            (Some(name), Some(password)) => Ok(client.with_login(name, password)),
            (Some(_), None) | (None, Some(_)) => {
                Err(Failure::usage("set both NETBELT_USER and NETBELT_PASSWORD, or neither"))
            }
        }
    }
}

/// Returns the variables that pass `login` to another tool.
pub(super) fn variables(login: &Login) -> [(&str, &str); 3] {
    [("NETBELT_CREDENTIALS", ""), ("NETBELT_USER", login.name()), ("NETBELT_PASSWORD", login.password())]
}

/// Names the user in a refusal, because a variable may have chosen it.
pub(super) fn explain(failure: Failure, login: Option<&Login>) -> Failure {
    let (Some(login), Some(error)) = (login, failure.error.downcast_ref::<Error>()) else { return failure };
    if error.is_key_mismatch() {
        failure.remedy(". A user needs --credentials with a file from raft-ctl user passwd instead")
    } else if matches!(error, Error::NoLogin(_) | Error::NoPermission(_)) {
        failure.context(format!("as the user {}", escaped(login.name())))
    } else {
        failure
    }
}
