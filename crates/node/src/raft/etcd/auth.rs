//! The methods of the Auth service that need no users and roles.

use netbelt_client::tls::Keyring;

use super::context::{Context, invalid};
use super::messages::{AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, Empty};
use crate::http::access::refusal_log;
use crate::http::grpc::status::{Code, Status};

/// Returns the keys that apply to clients.
fn keyring(context: &Context) -> Option<&Keyring> {
    let settings = &context.etcd.node.info.settings;
    if !settings.has_client_ports { settings.keyring.as_deref() } else { None }
}

/// Authentication is enabled if this node demands a token or a certificate. The revision is that of an etcd without users.
pub(super) async fn status(context: &Context, _: Empty) -> Result<AuthStatusResponse, Status> {
    let enabled = keyring(context).is_some_and(|keyring| !keyring.allows_plain);
    Ok(AuthStatusResponse { header: context.local_header(), enabled, revision: 1 })
}

/// Takes any user. The password is a token of the key, and is returned as the token of the session.
pub(super) async fn authenticate(
    context: &Context,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    let Some(keyring) = keyring(context) else {
        return Err(Status::new(Code::FailedPrecondition, "etcdserver: authentication is not enabled"));
    };
    match keyring.access(request.password.as_bytes()) {
        Some(_) => Ok(AuthenticateResponse { header: context.local_header(), token: request.password }),
        None => {
            context
                .stranger
                .inspect(|from| refusal_log::log(None, from.0, "the password is wrong. Use the token of the key"));
            Err(invalid("etcdserver: authentication failed, invalid user ID or password"))
        }
    }
}
