//! When a client reuses a connection, and what it does if that connection is dead.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use netbelt_wire::defaults::CLIENT_STALL;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::mock::{Act, LIMITS, Mock, PATIENCE};
use crate::http::pool::{Limits, SPARE_CONNECTIONS};
use crate::queue::MAX_IN_FLIGHT;
use crate::tls::Key;
use crate::{Client, ClientError, Error, Keyring, LockOptions, Txn};

/// Returns a client that has a name for its writes, and one idle connection.
async fn warm(mock: &Mock) -> Client {
    let client = mock.client();
    client.put("first", "").await.unwrap();
    assert_eq!(mock.connections(), 1);
    mock.state().heads.clear();
    client
}

/// Reads `key`, and checks that the response belongs to this request.
async fn read(client: &Client, key: &str) {
    assert_eq!(client.get(key).await.unwrap().unwrap().key, format!("/kv/{key}"));
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn copy(key: &Key) -> Key {
    Key::parse_all(key.node_file().as_bytes()).unwrap().remove(0)
}

fn keyring(key: &Key) -> Option<Arc<Keyring>> {
    Some(Arc::new(Keyring::from_text(key.client_file()).unwrap()))
}

#[tokio::test]
async fn all_kinds_of_requests_of_all_clones_share_one_connection() {
    let key = Key::generate().unwrap();
    for (mock, keyring) in [(Mock::start(), None), (Mock::with_keys(vec![copy(&key)]), keyring(&key))] {
        let client = Client { keyring, ..mock.client() };
        for client in [client.clone(), client] {
            read(&client, "a").await;
            client.put("a", vec![b'x'; 1 << 20]).await.unwrap();
            client.delete("a", None).await.unwrap();
            client.txn(&Txn::new()).await.unwrap();
            client.status(&mock.addr).await.unwrap();
            client.health(&mock.addr).await.unwrap();
            client.members().await.unwrap();
            let lease = client.grant(PATIENCE).await.unwrap().id;
            client.keep_alive(lease).await.unwrap();
            client.revoke(lease).await.unwrap();
            let options = LockOptions { ttl: 100 * PATIENCE, ..LockOptions::default() };
            client.lock_with("a", &options).await.unwrap().unwrap().release().await.unwrap();
        }
        assert_eq!(mock.connections(), 1);
    }
}

#[tokio::test]
async fn restarted_node_gets_one_new_connection_and_each_request_once() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.restart();
    client.put("a", "").await.unwrap();
    read(&client, "a").await;
    assert_eq!((mock.connections(), mock.heads("").len()), (2, 2));
}

/// The runtime is blocked while the node stops, so only the kernel knows of the close.
#[tokio::test]
async fn write_to_node_that_stopped_meanwhile_has_known_outcome() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.restart();
    mock.stop_accepting();
    while std::net::TcpStream::connect(&mock.addr).is_ok() {}
    let error = client.put("a", "").await.unwrap_err();
    assert_matches!(error, Error::Connection(ClientError::Connect { .. }), "{error}");
}

#[tokio::test]
async fn request_on_dying_connection_is_repeated_at_the_same_node_with_the_same_key() {
    let mock = Mock::start();
    let other = Mock::start();
    let mut client = warm(&mock).await;
    client.nodes.push(other.addr.clone());
    mock.script([Act::Close, Act::Answer, Act::Close]);
    read(&client, "a").await;
    client.put("a", "").await.unwrap();
    let key = |head: &String| head.lines().find(|line| line.starts_with("idempotency-key")).unwrap().to_owned();
    let keys: Vec<_> = mock.heads("POST /kv").iter().map(key).collect();
    assert!(keys.len() == 2 && keys[0] == keys[1], "{keys:?}");
    assert_eq!((mock.connections(), other.connections()), (3, 0));
}

#[tokio::test]
async fn outcome_is_unknown_if_the_repetition_of_a_write_is_turned_away() {
    for second in [Act::Reply(409, Vec::new()), Act::Reply(401, Vec::new())] {
        let mock = Mock::start();
        let client = warm(&mock).await;
        mock.script([Act::Close, second]);
        let error = client.put("a", "").await.unwrap_err();
        assert!(error.is_outcome_unknown(), "{error}");
        assert_eq!((mock.connections(), mock.heads("").len()), (2, 2));
    }
}

#[tokio::test]
async fn outcome_is_unknown_if_the_node_dies_with_a_write() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.stop_accepting();
    mock.script([Act::Close]);
    assert!(client.put("a", "").await.unwrap_err().is_outcome_unknown());
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs IP_MINTTL")]
async fn silently_dead_connections_cost_one_short_wait() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    tokio::join!(read(&client, "a"), read(&client, "b"), read(&client, "c"));
    let before = mock.connections();
    for is_write in [false, true] {
        mock.vanish();
        let start = Instant::now();
        if is_write {
            client.put("a", "").await.map(drop).unwrap();
        } else {
            read(&client, "a").await;
        }
        assert!(start.elapsed() < PATIENCE / 4, "{:?}", start.elapsed());
    }
    assert_eq!((mock.connections(), mock.heads("POST").len()), (before + 2, 1));
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs IP_MINTTL")]
async fn request_without_idempotency_key_avoids_idle_connections_and_is_sent_once() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.vanish();
    client.remove_member("n2").await.unwrap();
    read(&client, "a").await;
    assert_eq!(mock.connections(), 2, "the read takes the new connection");
    mock.script([Act::Close]);
    assert!(client.transfer_leadership("n3").await.unwrap_err().is_outcome_unknown());
    assert_eq!((mock.connections(), mock.heads("DELETE").len(), mock.heads("POST").len()), (3, 1, 1));
}

#[tokio::test]
async fn cancelled_request_closes_its_connection() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.script([Act::Delay]);
    tokio::select! {
        _ = client.get("cancelled") => unreachable!(),
        () = mock.until(|state| !state.heads.is_empty()) => {}
    }
    read(&client, "next").await;
    mock.until(|state| state.closed == 1).await;
    assert_eq!(mock.connections(), 2);
}

#[tokio::test]
async fn request_that_times_out_closes_its_connection_and_is_not_repeated() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.script([Act::Delay]);
    let error = Client { timeout: Duration::from_millis(100), ..client.clone() }.get("late").await.unwrap_err();
    assert_matches!(error, Error::Connection(ClientError::TimedOut { .. }), "{error}");
    mock.until(|state| state.closed == 1).await;
    read(&client, "next").await;
    assert_eq!((mock.connections(), mock.heads("").len()), (2, 2));
}

#[tokio::test]
async fn connection_is_not_reused_after_the_node_announces_its_close() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.script([Act::AnnounceClose, Act::Reply(404, br#"{"key":"b"}"#.to_vec())]);
    read(&client, "a").await;
    assert_eq!(client.get("b").await.unwrap(), None);
    read(&client, "c").await;
    assert_eq!((mock.connections(), mock.heads("").len()), (2, 3));
}

#[tokio::test]
async fn each_keyring_has_its_own_connections() {
    let [a, b, foreign] = [(); 3].map(|()| Key::generate().unwrap());
    let mock = Mock::with_keys(vec![copy(&a), copy(&b)]);
    let mut client = Client { keyring: keyring(&a), ..mock.client() };
    let reader = Arc::new(Keyring::from_text(a.read_only_file()).unwrap());
    let clone = Client { keyring: Some(reader), ..client.clone() };
    for _ in 0..2 {
        read(&client, "full").await;
        read(&clone, "reader").await;
    }
    assert!(mock.heads("").iter().all(|head| head.contains("/reader") == head.contains("Bearer readonly")));
    assert_eq!(mock.connections(), 2);
    for keyring in [keyring(&foreign), None] {
        client.keyring = keyring;
        client.get("a").await.unwrap_err();
    }
    assert_eq!((mock.connections(), mock.heads("").len()), (4, 4));
}

#[tokio::test]
async fn connection_ends_with_its_key_but_survives_a_reload_that_keeps_it() {
    let [a, b] = [(); 2].map(|()| Key::generate().unwrap());
    let mock = Mock::with_keys(vec![copy(&a)]);
    let dir = tempfile::tempdir().unwrap();
    let file = |key: &Key| {
        let (file, path) = tempfile::NamedTempFile::new_in(&dir).unwrap().keep().unwrap();
        std::io::Write::write_all(&mut &file, key.node_file().as_bytes()).unwrap();
        path
    };
    let client = mock.client().with_key_file(file(&a)).unwrap();
    let keyring = client.keyring.clone().unwrap();
    read(&client, "a").await;
    keyring.reload(&[file(&b), file(&a)]).await.unwrap();
    read(&client, "a").await;
    assert_eq!(mock.connections(), 1);
    keyring.reload(&[file(&b)]).await.unwrap();
    assert!(client.get("a").await.unwrap_err().is_key_mismatch());
    assert_eq!((mock.connections(), mock.heads("").len()), (2, 2));
}

#[tokio::test]
async fn token_that_the_node_has_removed_leads_to_one_new_handshake() {
    let mock = Mock::start();
    let client = warm(&mock).await;
    mock.script([Act::Reply(401, Vec::new()), Act::Answer, Act::Reply(401, Vec::new()), Act::Reply(401, Vec::new())]);
    client.put("a", "").await.unwrap();
    assert!(client.put("a", "").await.unwrap_err().is_key_mismatch());
    assert_eq!(mock.connections(), 3);
}

#[tokio::test]
async fn error_on_reused_connection_names_the_current_server() {
    let mock = Mock::start();
    let client = Client { server: "other-node", ..warm(&mock).await };
    mock.script([Act::Reply(1, Vec::new())]);
    let error = client.get("a").await.unwrap_err();
    assert_matches!(error, Error::Connection(ClientError::Protocol { server: "other-node", .. }), "{error}");
    assert_eq!(mock.connections(), 1);
}

#[test]
fn each_runtime_has_its_own_connections_which_end_with_it() {
    let mock = Mock::start();
    let client = mock.client();
    let first = runtime();
    let second = runtime();
    for runtime in [&first, &second, &first, &second] {
        runtime.block_on(read(&client, "a"));
    }
    assert_eq!(mock.connections(), 2);
    drop(first);
    mock.block_until(|state| state.closed == 1);
    second.block_on(read(&client, "a"));
    runtime().block_on(read(&client, "a"));
    assert_eq!((mock.connections(), mock.heads("").len()), (3, 6));
}

#[tokio::test]
async fn bursts_of_many_tasks_reuse_a_bounded_number_of_connections() {
    let mock = Mock::start();
    let client = mock.client();
    for burst in 0..4 {
        let mut tasks = JoinSet::new();
        for task in 0..3 * MAX_IN_FLIGHT {
            let client = client.clone();
            tasks.spawn(async move {
                if burst == 1 {
                    client.put("a", "").await.map(drop).unwrap();
                } else {
                    read(&client, &task.to_string()).await;
                }
            });
        }
        tasks.join_all().await;
    }
    assert_eq!((mock.connections(), mock.state().closed), (MAX_IN_FLIGHT, 0));
}

#[tokio::test]
async fn concurrent_first_writes_share_one_request_for_the_version() {
    let mock = Mock::start();
    let client = mock.client();
    tokio::try_join!(client.put("a", ""), client.put("b", ""), client.put("c", "")).unwrap();
    assert_eq!(mock.heads("GET /status").len(), 1);
}

#[tokio::test]
async fn surplus_connections_are_closed_soon_after_a_burst() {
    let mock = Mock::start();
    let client = mock.client_with(Limits { recent: Duration::from_millis(50), ..LIMITS });
    let route = client.pool.route(&mock.addr, None);
    for _ in 0..20 {
        let mut connection = route.connect().await.unwrap();
        connection.ask("", hyper::Method::GET, "/", "".into(), &[], PATIENCE).await.unwrap();
        route.keep(connection);
    }
    mock.until(|state| state.closed >= 20 - SPARE_CONNECTIONS).await;
    read(&client, "a").await;
    assert_eq!((mock.connections(), mock.state().closed), (20, 20 - SPARE_CONNECTIONS));
}

#[tokio::test]
async fn large_body_or_far_node_gets_a_recent_connection_with_full_patience_or_a_new_one() {
    let short = Duration::from_millis(20);
    let mock = Mock::start();
    for (near, body_bytes, recent, silence) in [
        (LIMITS.near, 100, short, Some(Duration::from_secs(1))),
        (LIMITS.near, 1 << 20, LIMITS.recent, Some(CLIENT_STALL)),
        (LIMITS.near, 1 << 20, short, None),
        (Duration::ZERO, 100, LIMITS.recent, Some(CLIENT_STALL)),
        (Duration::ZERO, 100, short, None),
    ] {
        let client = mock.client_with(Limits { recent, near, ..LIMITS });
        read(&client, "a").await;
        tokio::time::sleep(short).await;
        let taken = client.pool.take(&client.pool.route(&mock.addr, None), body_bytes, PATIENCE);
        assert_eq!(taken.map(|connection| netbelt_os::tcp::user_timeout(&*connection.socket()).unwrap()), silence);
    }
}

#[tokio::test]
async fn idle_connection_is_closed_after_the_limit_without_another_request() {
    let mock = Mock::start();
    let client = mock.client_with(Limits { idle: Duration::from_millis(50), ..LIMITS });
    for count in 1..=2 {
        read(&client, "a").await;
        mock.until(move |state| state.closed == count).await;
    }
}

#[tokio::test]
async fn connections_end_with_the_last_clone() {
    let mock = Mock::start();
    let clone = warm(&mock).await.clone();
    read(&clone, "a").await;
    drop(clone);
    mock.block_until(|state| state.closed == 1);
    assert_eq!(mock.connections(), 1);
}

#[tokio::test]
async fn watch_leaves_silent_node_even_if_each_wait_is_cancelled() {
    let mock = Mock::start();
    mock.script([Act::Stall, Act::Stall]);
    let mut watch = mock.client().watch("a", None).await.unwrap();
    watch.idle_timeout = Duration::from_millis(500);
    let start = Instant::now();
    while mock.connections() == 1 {
        assert!(start.elapsed() < PATIENCE, "the watch stays at the silent node");
        assert!(tokio::time::timeout(Duration::from_millis(10), watch.next()).await.is_err());
    }
    assert!(start.elapsed() >= watch.idle_timeout);
}
