//! The routes of `raft-ctl user`. Each change is one log entry. etcd's API has the other changes of users and roles.
//!
//! | request | response |
//! |---|---|
//! | `GET /users` | `{"enabled","users":[{"name","hasPassword","roles"}],"roles":[{"name","permissions"}]}` |
//! | `POST /users` `{"name","password","prefixes"?,"readPrefixes"?}` | 201 `{"name","enabled"}`. The user gets a new role of its name |
//! | `PUT /users/NAME` `{"password"}` | `{"name","enabled"}` |
//! | `DELETE /users/NAME` | `{"name","enabled"}`. The role of its name goes too, unless another user has it |
//! | `PUT /auth` `{"enabled"}` | `{"enabled"}` |

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_client::binary::with_bytes;
use netbelt_protocols::kv::caller::{Caller, Name};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::{Access, Permission, Role};
use netbelt_protocols::kv::txn::MAX_OPERATIONS;
use netbelt_protocols::kv::users::{Change, Hash, ROOT, User, Users};
use serde::Deserialize;
use serde_json::{Value, json};

use super::accounts::new_secret;
use super::answers::rejection;
use super::store::StoreApi;
use crate::http::exchange::request::{Parameters, from_json_like, percent_decode};
use crate::reply::{self, Refusal, Reply};

pub(super) fn handles_path(path: &str) -> bool {
    matches!(path, "/users" | "/auth") || path.starts_with("/users/")
}

pub(super) async fn route(
    node: &StoreApi,
    caller: &Caller,
    method: &Method,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let timeout = Parameters::parse(head.uri.query(), &["timeout"])?.timeout()?;
    let name = head.uri.path().strip_prefix("/users/").map(|name| percent_decode("the name", name)).transpose()?;
    let (body, _reservation) = node.memory.body(body).await?;
    let admin = Admin { node, caller, timeout };
    let name = match (method, head.uri.path(), name.map(Name::from)) {
        (&Method::GET, "/users", _) => return Ok(listing(&*node.current_users(caller, Need::Inspect).await?)),
        (&Method::POST, "/users", _) => {
            admin.add(from_json_like(&body, r#"{"name","password","prefixes":["app/"]}"#)?).await?
        }
        (&Method::PUT, _, Some(name)) => admin.set_password(name, from_json_like(&body, r#"{"password"}"#)?).await?,
        (&Method::DELETE, _, Some(name)) => admin.remove(name).await?,
        (&Method::PUT, "/auth", _) => return admin.switch(from_json_like(&body, r#"{"enabled":true}"#)?).await,
        (_, "/auth", _) => return Err(Refusal::method("PUT", "PUT /auth {\"enabled\"} enables or disables users")),
        (_, _, Some(_)) => {
            return Err(Refusal::method(
                "DELETE, PUT",
                "PUT /users/NAME {\"password\"} changes it, DELETE removes the user",
            ));
        }
        _ => {
            return Err(Refusal::method(
                "GET, HEAD, POST",
                "GET /users lists them, POST /users {\"name\",\"password\"} adds one",
            ));
        }
    };
    let status = if method == Method::POST { StatusCode::CREATED } else { StatusCode::OK };
    Ok(reply::json(status, &json!({ "name": name, "enabled": node.info.logins.are_enabled() })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NewUser {
    name: Name,
    password: String,
    #[serde(default)]
    prefixes: Vec<String>,
    #[serde(default)]
    read_prefixes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Switch {
    enabled: bool,
}

struct Admin<'a> {
    node: &'a StoreApi,
    caller: &'a Caller,
    timeout: Duration,
}

impl Admin<'_> {
    async fn add(&self, NewUser { name, password, prefixes, read_prefixes }: NewUser) -> Result<Name, Refusal> {
        if name.contains(':') {
            return Err(Refusal::bad_request("a name cannot contain a colon, because a login ends the name with one"));
        }
        if prefixes.len() + read_prefixes.len() > MAX_OPERATIONS {
            return Err(Refusal::bad_request(&format!("a new user has at most {MAX_OPERATIONS} prefixes")));
        }
        let mut changes = vec![Change::AddUser { user: name.clone(), password: Some(self.hash(&password).await?) }];
        if *name != *ROOT {
            changes.push(Change::AddRole(name.clone()));
        } else if !prefixes.is_empty() || !read_prefixes.is_empty() {
            return Err(Refusal::bad_request("root may do everything, so it takes no prefix"));
        }
        // A prefix in both lists gets the later access.
        for (access, prefixes) in [(Access::Read, read_prefixes), (Access::ReadWrite, prefixes)] {
            for prefix in prefixes {
                let permission = Permission::for_prefix(access, prefix.into());
                changes.push(Change::GrantPermission { role: name.clone(), permission });
            }
        }
        changes.push(Change::GrantRole { user: name.clone(), role: name.clone() });
        self.apply(changes).await.map(|()| name)
    }

    async fn set_password(&self, name: Name, NewPassword { password }: NewPassword) -> Result<Name, Refusal> {
        let change = Change::SetPassword { user: name.clone(), password: self.hash(&password).await? };
        self.apply(vec![change]).await.map(|()| name)
    }

    async fn remove(&self, name: Name) -> Result<Name, Refusal> {
        let users = self.node.current_users(self.caller, Need::Administer).await?;
        let mut changes = vec![Change::DeleteUser(name.clone())];
        let holders = users.users.iter().filter(|(_, user)| user.roles.contains(&name)).map(|(holder, _)| holder);
        if holders.eq([&name]) && users.roles.contains_key(&name) {
            changes.push(Change::DeleteRole(name.clone()));
        }
        self.apply(changes).await.map(|()| name)
    }

    async fn switch(&self, Switch { enabled }: Switch) -> Result<Reply, Refusal> {
        let change = match (enabled, self.caller) {
            (false, _) => Change::Disable,
            // The key's holder stays root, so it cannot lock itself out.
            (true, Caller::Root) => Change::EnableWithRoot { password: None, secret: new_secret()? },
            (true, _) => Change::Enable(new_secret()?),
        };
        self.apply(vec![change]).await?;
        Ok(reply::json(StatusCode::OK, &json!({ "enabled": enabled })))
    }

    async fn hash(&self, password: &str) -> Result<Hash, Refusal> {
        if password.is_empty() {
            return Err(Refusal::bad_request("the password is empty"));
        }
        self.node.hash_password(password).await
    }

    async fn apply(&self, changes: Vec<Change>) -> Result<(), Refusal> {
        let changed = self.node.change_users(self.caller, changes, self.timeout).await?;
        changed.map(drop).map_err(|error| rejection(error.into(), 0, 0))
    }
}

fn listing(all: &Users) -> Reply {
    let user = |(name, user): (&Name, &User)| json!({ "name": name, "hasPassword": user.password.is_some(), "roles": user.roles });
    let role = |(name, role): (&Name, &Arc<Role>)| json!({ "name": name, "permissions": Vec::from_iter(role.permissions().iter().map(permission)) });
    let users = Vec::from_iter(all.users.iter().map(user));
    let roles = Vec::from_iter(all.roles.iter().map(role));
    reply::json(StatusCode::OK, &json!({ "enabled": all.is_enabled, "users": users, "roles": roles }))
}

/// Has `prefix`, or `key`, or `from` with an optional `to`.
fn permission(permission: &Permission) -> Value {
    let Permission { access, key, range_end } = permission;
    let name = match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "readwrite",
    };
    let json = json!({ "access": name });
    let is_prefix = |prefix: &&Bytes| Permission::for_prefix(*access, Bytes::clone(prefix)) == *permission;
    match ([&Bytes::new(), key].into_iter().find(is_prefix), &range_end[..]) {
        (Some(prefix), _) => with_bytes(json, "prefix", prefix),
        (None, []) => with_bytes(json, "key", key),
        (None, [0]) => with_bytes(json, "from", key),
        (None, _) => with_bytes(with_bytes(json, "from", key), "to", range_end),
    }
}
