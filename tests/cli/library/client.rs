//! The client of the store, against nodes with fixed responses.

use netbelt::client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Starts a node that answers each request with `status`, and returns its address.
async fn node(status: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let response = format!("HTTP/1.1 {status} X\r\ncontent-length: 14\r\n\r\n{{\"error\":\"no\"}}");
            tokio::spawn(async move {
                stream.read_u8().await?;
                stream.write_all(response.as_bytes()).await?;
                stream.read_to_end(&mut Vec::new()).await
            });
        }
    });
    addr
}

#[tokio::test]
async fn outcome_stays_unknown_if_next_node_turns_write_away() {
    for (first, second, is_unknown) in [(504, 421, true), (504, 401, true), (504, 409, true), (503, 421, false)] {
        let error = Client::new([node(first).await, node(second).await]).put("a", "1").await.unwrap_err();
        assert_eq!(error.is_outcome_unknown(), is_unknown, "{first}, {second}: {error}");
    }
}
