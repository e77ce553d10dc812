//! Gives the fuzzers access to the parsers of requests, and checks the properties that must hold for any request.

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, IF_MATCH, ORIGIN};
use hyper::{Method, Request, Version};
use netbelt_client::http::IDEMPOTENCY_KEY;
use netbelt_client::tls::Keyring;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::{self, Condition, Operation, SessionRequest};
use netbelt_wire::defaults::{MAX_LIST_LIMIT, MAX_REQUEST_TIMEOUT};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use crate::http::access::gate::{self, Offer, Remote};
use crate::http::access::origin;
use crate::http::exchange::events;
use crate::http::exchange::request::{Parameters, node_id};
use crate::kv::keys::{Set, condition_of, key_in_path, limit_of, parse_set_body, session_of};
use crate::peering::hello::{hello_in, introduce};
use crate::peering::upgrade;
use crate::reply::Refusal;

/// Passes the HTTP request in `bytes` to the parsers of all routes.
///
/// # Panics
/// If a parser breaks its contract.
pub fn check_request(bytes: &[u8], keyring: &Keyring) {
    let Some(request) = parse(bytes) else { return };
    check_query(&request);
    check_write(&request);
    check_peer_headers(&request);
    check_access(&request, keyring);
}

fn parse(bytes: &[u8]) -> Option<Request<&[u8]>> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut head = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(body) = head.parse(bytes).ok()? else { return None };
    let version = if head.version? == 0 { Version::HTTP_10 } else { Version::HTTP_11 };
    let request = Request::builder().method(head.method?).uri(head.path?).version(version);
    let request = head.headers.iter().fold(request, |request, header| request.header(header.name, header.value));
    request.body(&bytes[body..]).ok()
}

/// Returns the parsed value. A refusal must blame the client and give a reason.
fn accepted<T>(result: Result<T, Refusal>) -> Option<T> {
    let check = |(status, why): (hyper::StatusCode, String)| assert!(status.is_client_error() && !why.is_empty());
    result.map_err(|refusal| check(refusal.into_parts())).ok()
}

fn check_query(request: &Request<&[u8]>) {
    let names = ["after", "consistency", "limit", "prefix", "timeout"];
    let Some(parameters) = accepted(Parameters::parse(request.uri().query(), &names)) else { return };
    assert!(accepted(parameters.timeout()).is_none_or(|timeout| !timeout.is_zero() && timeout <= MAX_REQUEST_TIMEOUT));
    assert!(accepted(limit_of(&parameters)).is_none_or(|limit| (1..=MAX_LIST_LIMIT).contains(&limit)));
    accepted(events::resume_after(request.headers(), parameters.get("after")));
    if let Some(prefix) = parameters.get("prefix") {
        let query = format!("prefix={}", percent_encode(prefix.as_bytes(), NON_ALPHANUMERIC));
        assert!(Parameters::parse(Some(&query), &names).is_ok_and(|again| again.get("prefix") == Some(prefix)));
    }
}

/// An accepted write must survive the log, because an entry that the nodes cannot decode stops all of them.
fn check_write(request: &Request<&[u8]>) {
    let condition = accepted(condition_of(request.headers())).flatten();
    let session = accepted(session_of(request.headers())).flatten();
    let mut again = HeaderMap::new();
    if let Some(Condition::Version(version)) = condition {
        again.insert(IF_MATCH, HeaderValue::from(version));
        assert_eq!(accepted(condition_of(&again)).flatten(), condition);
    }
    if let Some(id) = &session {
        let text = [&id.client[..], format!(":{}", id.sequence).as_bytes()].concat();
        again.insert(IDEMPOTENCY_KEY, HeaderValue::try_from(text).expect("the client's name comes from a header"));
        assert_eq!(accepted(session_of(&again)).flatten(), session);
    }

    let last_segment = request.uri().path().rsplit('/').next().unwrap_or_default();
    assert!(accepted(node_id(last_segment)).is_none_or(|id| id.as_str() == last_segment));
    let delete = accepted(key_in_path(last_segment)).map(|key: Bytes| {
        assert_eq!(accepted(key_in_path(&percent_encode(&key, NON_ALPHANUMERIC).to_string())).as_ref(), Some(&key));
        Operation::Delete { key, condition: condition.clone() }
    });
    let set = accepted(parse_set_body(&Bytes::copy_from_slice(request.body()), condition));
    let set = set.map(|Set { key, value, condition, .. }| Operation::Set { key, value, condition });
    let txn = accepted(super::txn::parse(request.body())).map(kv::request::Request::Txn).filter(|txn| !txn.is_read());
    if let Some((txn, Ok(entry))) = txn.as_ref().map(|txn| (txn, txn.encode(session.as_ref()))) {
        let again = Entry::decode(entry.clone().into_bytes());
        assert!(
            matches!(again, Ok(Entry::Request(_, again)) if again.encode(session.as_ref()) == Ok(entry)),
            "{txn:?}"
        );
    }
    for operation in delete.into_iter().chain(set) {
        let write = SessionRequest { session: session.clone(), operation };
        assert_eq!(SessionRequest::decode(write.encode().into_bytes()), Ok(write));
    }
}

fn check_peer_headers(request: &Request<&[u8]>) {
    if let Some(hello) = hello_in(request.headers()) {
        let mut again = HeaderMap::new();
        introduce(&hello, &mut again);
        assert_eq!(hello_in(&again), Some(hello));
    }
    assert!(upgrade::dialler(request).is_none_or(|id| HeaderValue::from_str(id.as_str()).is_ok()));
    assert!(upgrade::Version::in_headers(request.headers()).is_none_or(|version| version.netbelt.is_ascii()));
}

fn check_access(request: &Request<&[u8]>, keyring: &Keyring) {
    if accepted(origin::check_client(request, true, &["n1".to_owned()])).is_some() {
        assert!(request.headers().get_all("sec-fetch-site").iter().all(|site| site != "cross-site"));
        assert!(request.headers().get_all(ORIGIN).iter().all(|origin| origin.as_bytes().starts_with(b"http")));
    }
    let remote = Remote {
        ip: [127, 0, 0, 1].into(),
        is_encrypted: true,
        certificate: None,
        client_key: None,
        subject: None,
        last_login: Default::default(),
    };
    let offer = Offer { has_etcd: false, logins: None };
    if gate::admit(&mut request.clone(), &remote, keyring, offer).is_ok() && request.method() != Method::OPTIONS {
        let is_probe = ["/health", "/livez", "/readyz"].iter().any(|path| request.uri().path().starts_with(path));
        // The shortest accepted header is etcd's bare token of 48 digits.
        assert!(is_probe || request.headers().get(AUTHORIZATION).is_some_and(|header| header.len() >= 48));
    }
}
