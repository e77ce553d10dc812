//! `raft-ctl user`.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use netbelt_base::escape::{escaped, escaped_bytes};
use netbelt_base::text;
use netbelt_cli::{Code, Failure, Kind, OrFail, Output};
use netbelt_client::binary::optional_bytes;
use netbelt_client::users::{User, Users};
use netbelt_client::{Client, Error, Login};
use netbelt_protocols::kv::users::ROOT;
use netbelt_wire::hex;
use serde_json::{Value, json};

use super::input;
use crate::tools::keygen::print_secret;
use crate::tools::remedies::of_client;

/// Random bytes in a generated password.
const PASSWORD_BYTES: usize = 16;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl user add root\n  \
    raft-ctl user add shop --prefix shop/ --read-prefix config/\n  \
    raft-ctl user list\n\n\
    Permissions apply after raft-ctl user enable. etcdctl has the other changes of\n\
    roles. See docs/users.md.")]
pub(super) struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Add a user with a role of its name, and write its credentials file; exit 1 if it exists
    Add {
        #[arg(value_parser = name)]
        name: String,
        /// Permit reading and writing the keys that start with this; can be repeated [default: NAME/]
        #[arg(long, value_parser = prefix)]
        prefix: Vec<String>,
        /// Permit only reading the keys that start with this; can be repeated
        #[arg(long, value_name = "PREFIX", value_parser = prefix)]
        read_prefix: Vec<String>,
        #[command(flatten)]
        password: Password,
    },
    /// Print the users with their permissions, and whether they are enabled
    List,
    /// Give a user a new password, and replace its credentials file; exit 1 if there is no such user
    Passwd {
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        password: Password,
    },
    /// Remove a user, and its own role; exit 1 if there is no such user
    #[command(aliases = ["delete", "rm"])]
    Remove { name: String },
    /// Demand a login of each client without the key, and apply the permissions
    Enable,
    /// Keep the users, but admit clients as before; a node with a key then needs the key
    Disable,
}

#[derive(Clone, Debug, clap::Args)]
struct Password {
    /// Credentials file, or - for stdout [default: NAME.credentials; none with --password-stdin]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Read the password from stdin, instead of generating one
    #[arg(long)]
    password_stdin: bool,
}

fn name(text: &str) -> Result<String, String> {
    let is_valid = !text.is_empty() && text == text.trim() && !text.contains(|c: char| c == ':' || c.is_control());
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "a name is not empty, and has no colon and no space at its ends".to_owned())
}

/// Takes `shop/*`, as the output shows it. An empty text is more likely an unset variable than all keys.
fn prefix(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("it is empty. For all keys, write '*'".to_owned());
    }
    Ok(text.strip_suffix('*').unwrap_or(text).to_owned())
}

pub(super) async fn run(client: &Client, options: Options, output: &Output) -> Result<(), Failure> {
    match options.action {
        Action::Add { name, mut prefix, read_prefix, password } => {
            if prefix.is_empty() && read_prefix.is_empty() && name != ROOT {
                prefix.push(format!("{name}/"));
            }
            let credentials = Credentials::prepare(client, &name, password, false).await?;
            let added = client.add_user(&name, &credentials.password, &prefix, &read_prefix).await;
            let grants = [("read and write", &prefix), ("read", &read_prefix)].into_iter();
            let grants =
                grants.flat_map(|(verb, prefixes)| prefixes.iter().map(move |prefix| format!("{verb} {prefix}*")));
            let rights = if name == ROOT { "do everything".to_owned() } else { Vec::from_iter(grants).join(", ") };
            credentials.finish(added, &format!("added {name}, which may {}", escaped(&rights)), output)
        }
        Action::Passwd { name, password } => {
            let credentials = Credentials::prepare(client, &name, password, true).await?;
            let changed = client.set_password(&name, &credentials.password).await;
            credentials.finish(changed, &format!("changed the password of {name}"), output)
        }
        Action::Remove { name } => {
            let enabled = client.remove_user(&name).await.map_err(failure)?;
            output.result(&json!({ "name": name, "enabled": enabled }), || format!("removed {}", escaped(&name)))
        }
        Action::List => list(&client.users().await.map_err(failure)?, output),
        Action::Enable | Action::Disable => {
            let wanted = matches!(options.action, Action::Enable);
            let enabled = client.enable_users(wanted).await.map_err(|error| match error {
                Error::Rejected(409, _) => {
                    failure(error).remedy(". Run raft-ctl user add root first, or you would be locked out")
                }
                error => failure(error),
            })?;
            if enabled && client.keyring.is_none() {
                tracing::warn!(
                    "without a key or peer certificates, a program that poses as a member bypasses the users: see docs/users.md"
                );
            }
            output.result(&json!({ "enabled": enabled }), || state(enabled).to_owned())
        }
    }
}

const fn state(enabled: bool) -> &'static str {
    if enabled { "users are enabled" } else { "users are disabled, so no permission applies" }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Rejected(404, _) => {
            Failure::of(Kind::No, error).code(Code::NotFound).remedy(" (raft-ctl user list shows them)")
        }
        Error::Rejected(409, ref why) if why.contains("a role") => {
            Failure::of(Kind::No, error).remedy(". Choose another name, or run etcdctl role delete")
        }
        Error::Rejected(409, _) => Failure::of(Kind::No, error),
        _ if error.is_outcome_unknown() => of_client(error).remedy(" (raft-ctl user list shows the result)"),
        _ => of_client(error),
    }
}

/// A new password. Its file is on disk before the cluster has it, so that no failure loses it.
struct Credentials {
    name: String,
    password: String,
    destination: Destination,
}

enum Destination {
    None,
    Stdout(String),
    /// The password is in `written`, which replaces `path` once it is valid.
    File {
        written: PathBuf,
        path: PathBuf,
    },
}

impl Credentials {
    /// With `may_replace`, the file may exist if it is this user's.
    async fn prepare(client: &Client, name: &str, options: Password, may_replace: bool) -> Result<Self, Failure> {
        let password = if options.password_stdin { read_password().await? } else { generate_password()? };
        let text = Login::new(name, &password).file(client.keyring.as_deref());
        let path = match options.out {
            None if options.password_stdin => None,
            None if name.contains('/') => return Err(Failure::usage("the name has a slash. Name its file with --out")),
            None => Some(PathBuf::from(format!("{name}.credentials"))),
            out => out,
        };
        let destination = match path {
            None => Destination::None,
            Some(path) if path == Path::new("-") => Destination::Stdout(text),
            Some(path) => {
                let is_own = |client: Client| client.login.is_some_and(|login| login.name() == name);
                let replaces =
                    may_replace && path.is_file() && client.clone().with_credentials_file(&path).is_ok_and(is_own);
                let written = if replaces { path.with_added_extension("new") } else { path.clone() };
                create(&written, &text)?;
                Destination::File { written, path }
            }
        };
        Ok(Self { name: name.to_owned(), password, destination })
    }

    /// Keeps or removes the file, as the `outcome` of the change requires, and reports it as `done`.
    fn finish(self, outcome: Result<bool, Error>, done: &str, output: &Output) -> Result<(), Failure> {
        let enabled = match (outcome, &self.destination) {
            (Ok(enabled), _) => enabled,
            (Err(error), Destination::File { written, .. }) if error.is_outcome_unknown() => {
                return Err(
                    of_client(error).remedy(format!(". If it was done, {} has the password", written.display()))
                );
            }
            (Err(error), destination) => {
                if let Destination::File { written, .. } = destination {
                    let _ = fs::remove_file(written); // its password is worthless
                }
                return Err(failure(error));
            }
        };
        let file = match self.destination {
            Destination::None => None,
            Destination::Stdout(text) => return print_secret(&text, output),
            Destination::File { written, path } => {
                fs::rename(&written, &path).or_local(|| format!("{done}, but cannot rename {}", written.display()))?;
                Some(path.display().to_string())
            }
        };
        output.result(&json!({ "name": self.name, "enabled": enabled, "file": file }), || {
            let file = file.as_ref().map_or_default(|file| format!("\nits credentials are in {file}"));
            let advice = if enabled { "" } else { "\nusers are disabled until raft-ctl user enable" };
            format!("{done}{file}{advice}")
        })
    }
}

fn generate_password() -> Result<String, Failure> {
    let mut bytes = [0; PASSWORD_BYTES];
    getrandom::fill(&mut bytes).or_local(|| "cannot get random numbers from the system")?;
    Ok(hex::of(&bytes))
}

async fn read_password() -> Result<String, Failure> {
    let bytes = text::decode(&input::value("-".into()).await?).or_fail(Kind::Usage)?;
    let text = String::from_utf8(bytes).or(Err(Failure::usage("the password on stdin is not UTF-8")))?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() || password != password.trim() || password.contains(char::is_control) {
        return Err(Failure::usage(
            "the password on stdin must be one line that is not empty, without a space at its ends",
        ));
    }
    Ok(password.to_owned())
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let failed = |error| Failure::of(Kind::Local, error).context(format!("cannot write {}", path.display()));
    let mut file = match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            return Err(Failure::usage(format!(
                "{} already exists, and may have a valid password. Check raft-ctl user list, or choose another --out",
                path.display()
            )));
        }
        opened => opened.map_err(failed)?,
    };
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|error| {
        let _ = fs::remove_file(path); // an incomplete file would block the next attempt
        failed(error)
    })
}

fn list(all: &Users, output: &Output) -> Result<(), Failure> {
    let width = all.users.iter().map(|user| escaped(&user.name).chars().count()).max().unwrap_or(0);
    for User { name, has_password, roles } in &all.users {
        let own = all.roles.iter().filter(|role| roles.contains(&role.name));
        let permissions = Vec::from_iter(own.flat_map(|role| &role.permissions));
        let row = json!({ "name": name, "enabled": all.enabled, "hasPassword": has_password, "roles": roles, "permissions": permissions });
        output.result(&row, || {
            let rights = match &permissions[..] {
                _ if roles.iter().any(|role| role == ROOT) => "everything".to_owned(),
                [] => "no keys".to_owned(),
                permissions => Vec::from_iter(permissions.iter().map(|permission| describe(permission))).join(", "),
            };
            format!("{:width$}  {rights}{}", escaped(name), if *has_password { "" } else { " (no password)" })
        })?;
    }
    if output.is_json() { Ok(()) } else { output.line(state(all.enabled)) }
}

fn describe(permission: &Value) -> String {
    let field = |name| optional_bytes(permission, name).ok().flatten().map(|bytes| escaped_bytes(&bytes));
    let keys = match (field("prefix"), field("key"), field("from").unwrap_or_default(), field("to")) {
        (Some(prefix), ..) => format!("{prefix}*"),
        (None, Some(key), ..) => key,
        (None, None, from, Some(before)) => format!("from {from} before {before}"),
        (None, None, from, None) => format!("from {from}"),
    };
    format!("{} {keys}", escaped(permission["access"].as_str().unwrap_or_default()))
}
