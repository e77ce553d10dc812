//! The responses of a node that is still loading its data directory.

use hyper::{Request, StatusCode};
use netbelt_client::documents::HEALTHY;
use serde_json::json;

use super::checks::Faults;
use super::probe;
use crate::http::access::gate;
use crate::http::grpc::status::{Code, Status};
use crate::peering::upgrade;
use crate::reply;
use crate::reply::{Refusal, Reply};

const LOADING: &str = "this node is loading its data directory";

/// Like [`answer`], with the probes of the store.
pub(crate) async fn answer_for_store<B>(request: &Request<B>) -> Reply {
    if !probe::is_check(request.uri().path()) {
        return answer(request).await;
    }
    let why = || Some(LOADING.to_owned());
    let faults =
        Faults { unhealthy: why(), unready: why(), unreadable: why(), lacks_leader: true, ..Faults::default() };
    faults.answer(request.uri())
}

pub(crate) async fn answer<B>(request: &Request<B>) -> Reply {
    match request.uri().path() {
        "/livez" => reply::json(StatusCode::OK, &json!({ "status": HEALTHY })),
        "/health" | "/readyz" => reply::json(StatusCode::SERVICE_UNAVAILABLE, &json!({ "status": LOADING })),
        // A peer would take a response for a rejection. Without one, it dials again.
        upgrade::PATH => std::future::pending().await,
        // Patroni tries another node only after this code.
        path if gate::is_etcd_path(path) => Status::new(Code::Unavailable, LOADING).into_gateway(),
        _ => Refusal::unavailable(LOADING).retry_after(1).into_reply(),
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn client_of_etcd_gets_the_code_unavailable() {
        let reply = answer(&Request::post("/v3/kv/range").body(()).unwrap()).await;
        let body = reply.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&body).unwrap()["code"], 14);
    }
}
