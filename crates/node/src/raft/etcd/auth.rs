//! The Auth service.

use std::sync::Arc;

use netbelt_client::tls::Keyring;
use netbelt_protocols::kv::caller::{Caller, Name, Proof};
use netbelt_protocols::kv::request::{Denial, UserError};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::users::{Change, Hash, User, Users};

use super::context::{Context, invalid};
use super::convert::{own_permission, permission};
use super::messages::{
    AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, ChangePasswordRequest, Done, Empty,
    GrantPermissionRequest, GrantRoleRequest, NameRequest, RevokePermissionRequest, RevokeRoleRequest, RoleGetResponse,
    RoleRequest, RolesResponse, UserAddRequest, UserListResponse,
};
use crate::http::access::credentials::{self, Credential, name_of};
use crate::http::grpc::status::{Code, Status};
use crate::raft::api::accounts::new_secret;

/// Returns the keys that apply to clients.
fn keyring(context: &Context) -> Option<&Keyring> {
    let settings = &context.etcd.node.info.settings;
    if !settings.has_client_ports { settings.keyring.as_deref() } else { None }
}

/// Authentication is also enabled if this node demands the token of a key.
pub(super) async fn status(context: &Context, _: Empty) -> Result<AuthStatusResponse, Status> {
    let local = context.etcd.node.info.logins.users();
    let users = match current_users(context, Need::Inspect).await {
        Err(status) if status.code == Code::Unavailable && !local.have_existed() => local,
        users => users?,
    };
    let enabled = users.is_enabled || keyring(context).is_some_and(|keyring| !keyring.allows_plain);
    Ok(AuthStatusResponse { header: context.local_header(), enabled, revision: users.revision })
}

/// A token of the key is the password of any user, and is returned as the token of the session.
pub(super) async fn authenticate(
    context: &Context,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    let is_key = keyring(context).is_some_and(|keyring| keyring.access(request.password.as_bytes()).is_some());
    let token = if is_key { request.password } else { log_in(context, request).await? };
    Ok(AuthenticateResponse { header: context.local_header(), token })
}

async fn log_in(
    context: &Context,
    AuthenticateRequest { name, password }: AuthenticateRequest,
) -> Result<String, Status> {
    let failed = || invalid("etcdserver: authentication failed, invalid user ID or password");
    let node = &context.etcd.node;
    let credential = match name_of(name.as_bytes()) {
        Some(name) => Credential::Password { name, password: password.into() },
        None => Credential::Malformed,
    };
    // As at a port with a key, no password is right while users are disabled.
    let identified = node.identify(&credential, true).await;
    let mut users = node.info.logins.users();
    let revision = match identified {
        Ok(Caller::User(_, Proof::Password { revision, .. })) => revision,
        Ok(_) => return Err(failed()),
        Err(refusal) => {
            let is_wrong = refusal.denial() == Some(Denial::InvalidLogin);
            if keyring(context).is_none() && node.serves_everybody() && (is_wrong || !users.have_existed()) {
                return Err(Status::new(Code::FailedPrecondition, "etcdserver: authentication is not enabled"));
            }
            let refusal = node.explain(refusal, &credential, context.stranger);
            return Err(match users.users.get(&*name) {
                _ if !is_wrong => refusal.into(),
                Some(User { password: None, .. }) => {
                    Status::new(Code::Unknown, "auth: authentication failed, password was given for no password user")
                }
                Some(_) | None => failed(),
            });
        }
    };
    if users.secret.is_none() {
        node.change_users(&Caller::Root, vec![Change::SupplySecret(new_secret()?)], context.timeout).await??;
        users = node.info.logins.users();
    }
    // The password may have changed during the login.
    let user = users.users.get(&*name).filter(|user| user.password_revision == revision).ok_or_else(failed)?;
    let mac = users.secret.and_then(|secret| credentials::mac(&secret, &name, user)).ok_or(Denial::Undecided)?;
    Ok(credentials::token(&name, &mac))
}

pub(super) async fn enable(context: &Context, _: Empty) -> Result<Done, Status> {
    change(context, Change::Enable(new_secret()?)).await
}

pub(super) async fn disable(context: &Context, _: Empty) -> Result<Done, Status> {
    change(context, Change::Disable).await
}

pub(super) async fn add_user(context: &Context, request: UserAddRequest) -> Result<Done, Status> {
    let has_password = request.options.is_none_or(|options| !options.no_password);
    let password = if has_password { Some(context.etcd.node.hash_password(&request.password).await?) } else { None };
    change(context, Change::AddUser { user: request.name.into(), password }).await
}

pub(super) async fn delete_user(context: &Context, request: NameRequest) -> Result<Done, Status> {
    change(context, Change::DeleteUser(request.name.into())).await
}

/// As in etcd, no password matches after a change to the empty one.
pub(super) async fn change_password(context: &Context, request: ChangePasswordRequest) -> Result<Done, Status> {
    let node = &context.etcd.node;
    let password =
        if request.password.is_empty() { Hash::default() } else { node.hash_password(&request.password).await? };
    change(context, Change::ReplacePassword { user: request.name.into(), password }).await
}

pub(super) async fn grant_role(context: &Context, request: GrantRoleRequest) -> Result<Done, Status> {
    change(context, Change::GrantRole { user: request.user.into(), role: request.role.into() }).await
}

pub(super) async fn revoke_role(context: &Context, request: RevokeRoleRequest) -> Result<Done, Status> {
    change(context, Change::RevokeRole { user: request.name.into(), role: request.role.into() }).await
}

pub(super) async fn add_role(context: &Context, request: NameRequest) -> Result<Done, Status> {
    change(context, Change::AddRole(request.name.into())).await
}

pub(super) async fn delete_role(context: &Context, request: RoleRequest) -> Result<Done, Status> {
    change(context, Change::DeleteRole(request.role.into())).await
}

pub(super) async fn grant_permission(context: &Context, request: GrantPermissionRequest) -> Result<Done, Status> {
    let given = request.perm.ok_or(invalid("etcdserver: permission not given"))?;
    let permission = own_permission(given).ok_or(invalid("the permission has an unknown type"))?;
    change(context, Change::GrantPermission { role: request.name.into(), permission }).await
}

pub(super) async fn revoke_permission(context: &Context, request: RevokePermissionRequest) -> Result<Done, Status> {
    let RevokePermissionRequest { role, key, range_end } = request;
    change(context, Change::RevokePermission { role: role.into(), key, range_end }).await
}

pub(super) async fn get_user(context: &Context, request: NameRequest) -> Result<RolesResponse, Status> {
    let users = current_users(context, Need::User(&request.name)).await?;
    let user = users.users.get(&*request.name).ok_or(UserError::NoUser)?;
    Ok(RolesResponse { header: context.local_header(), roles: texts(&user.roles) })
}

pub(super) async fn list_users(context: &Context, _: Empty) -> Result<UserListResponse, Status> {
    let users = current_users(context, Need::Inspect).await?;
    Ok(UserListResponse { header: context.local_header(), users: texts(users.users.keys()) })
}

pub(super) async fn get_role(context: &Context, request: RoleRequest) -> Result<RoleGetResponse, Status> {
    let users = current_users(context, Need::Role(&request.role)).await?;
    let role = users.roles.get(&*request.role).ok_or(UserError::NoRole)?;
    Ok(RoleGetResponse { header: context.local_header(), perm: role.permissions().iter().map(permission).collect() })
}

pub(super) async fn list_roles(context: &Context, _: Empty) -> Result<RolesResponse, Status> {
    let users = current_users(context, Need::Inspect).await?;
    Ok(RolesResponse { header: context.local_header(), roles: texts(users.roles.keys()) })
}

async fn change(context: &Context, change: Change) -> Result<Done, Status> {
    let timeout = context.wait_for_leader().await?;
    let version = context.etcd.node.change_users(&context.caller, vec![change], timeout).await??;
    Ok(Done { header: context.header(version) })
}

async fn current_users(context: &Context, need: Need<'_>) -> Result<Arc<Users>, Status> {
    Ok(context.etcd.node.current_users(&context.caller, need).await?)
}

fn texts<'a>(names: impl IntoIterator<Item = &'a Name>) -> Vec<String> {
    names.into_iter().map(|name| String::from(&**name)).collect()
}
