//! More requests than a client may have in flight.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::mock::{Act, Mock, PATIENCE};
use crate::queue::{MAX_IN_FLIGHT, Queue, Queues};
use crate::{Client, Error, LockOptions};

/// Fills the general queue with reads that get no response.
async fn saturate(mock: &Mock) -> (Client, JoinSet<()>) {
    let client = Client { timeout: 100 * PATIENCE, ..mock.client() };
    let mut tasks = JoinSet::new();
    mock.script((0..MAX_IN_FLIGHT).map(|_| Act::Delay));
    for client in vec![client.clone(); MAX_IN_FLIGHT] {
        tasks.spawn(async move { drop(client.get("slow").await) });
    }
    mock.until(|state| state.heads.len() == MAX_IN_FLIGHT).await;
    (Client { timeout: PATIENCE, ..client }, tasks)
}

#[tokio::test]
async fn full_queue_fails_a_write_unsent() {
    let mock = Mock::start();
    let (client, _tasks) = saturate(&mock).await;
    let error = Client { timeout: Duration::from_millis(50), ..client }.put("a", "").await.unwrap_err();
    assert!(error.is_temporary() && !error.is_outcome_unknown(), "{error}");
    assert_eq!(mock.heads("").len(), MAX_IN_FLIGHT);
}

#[tokio::test]
async fn full_queue_delays_no_lease_lock_or_status() {
    let mock = Mock::start();
    let (client, _tasks) = saturate(&mock).await;
    client.status(&mock.addr).await.unwrap();
    client.health(&mock.addr).await.unwrap();
    let lease = client.grant(PATIENCE).await.unwrap().id;
    client.renewals(lease).next().await.unwrap().unwrap();
    client.revoke(lease).await.unwrap();
    let options = LockOptions { ttl: Duration::from_secs(10), ..LockOptions::default() };
    let lock = client.lock_with("a", &options).await.unwrap().unwrap();
    mock.until(|state| state.heads[MAX_IN_FLIGHT..].iter().any(|head| head.starts_with("GET /kv/"))).await;
    lock.release().await.unwrap();
}

#[tokio::test]
async fn request_that_gets_its_slot_after_half_of_its_time_is_not_sent() {
    let queues = Queues::default();
    let mut held = Vec::new();
    for _ in 0..MAX_IN_FLIGHT {
        held.push(queues.slot(Queue::General, PATIENCE).await.unwrap());
    }
    let mut late = Box::pin(queues.slot(Queue::General, Duration::from_millis(400)));
    tokio::select! {
        biased;
        _ = &mut late => unreachable!(),
        () = std::future::ready(()) => {}
    }
    tokio::time::sleep(Duration::from_millis(201)).await;
    held.clear();
    assert_matches!(late.await, Err(Error::Unavailable(_)));
}

#[tokio::test]
async fn burst_of_writes_succeeds_with_a_bounded_number_of_names() {
    let mock = Mock::start();
    let mut tasks = JoinSet::new();
    for client in vec![Client { timeout: 10 * PATIENCE, ..mock.client() }; 3000] {
        tasks.spawn(async move { client.put("a", "").await.map(drop).unwrap() });
    }
    tasks.join_all().await;
    let heads = mock.heads("POST");
    // On a busy machine, a name can lack the version, and is then used once.
    let names = heads.iter().filter_map(|head| head.split_once("idempotency-key: ")?.1.split_once(";since="));
    let names: BTreeSet<_> = names.map(|(name, _)| name).collect();
    assert!(heads.len() == 3000 && (1..=MAX_IN_FLIGHT).contains(&names.len()), "{}", names.len());
}

#[tokio::test]
async fn health_counts_the_handshake_towards_its_timeout() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = silent.local_addr().unwrap().to_string();
    let keyring = crate::Keyring::from_text(crate::tls::Key::generate().unwrap().client_file()).unwrap();
    let client =
        Client { status_timeout: Duration::from_millis(20), keyring: Some(keyring.into()), ..Client::new([&addr]) };
    let error = timeout(PATIENCE, client.health(&addr)).await.unwrap().unwrap_err();
    assert_matches!(error, Error::Silent(..), "{error}");
}
