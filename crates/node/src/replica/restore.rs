//! Restores a dump into a cluster.

use hyper::Method;
use netbelt_base::helpers::unix_time;
use netbelt_client::request::Request;
use netbelt_client::{Client, Error};
use netbelt_wire::versions::{LONG, skip_target};

use super::api::batch::MAX_LINES;
use crate::bulk::writers::{OnDone, Writers};

/// Writes the [lines](crate::replica::api::batch::Line) of a dump to the leader of replica-nodes, in any order. Without `force`, keys that
/// exist are kept. `is_dump` is true if the values may come from another cluster.
pub async fn write_lines(
    client: &Client,
    lines: impl Iterator<Item = Vec<u8>>,
    force: bool,
    is_dump: bool,
    on_done: &OnDone,
) -> Result<(), Error> {
    client.replica_leader().await?; // fail early if the address is wrong; the writers would keep retrying it
    let first = &client.nodes()[0];
    let peers = client.status(first).await?.peers.into_iter().filter_map(|peer| peer.addr);
    let client = &client.for_nodes([first.clone()].into_iter().chain(peers).collect());
    // A dump does not show whether its cluster had long versions, and no client of etcd reads these.
    let skip = if is_dump { format!("?min-version={}", skip_target(LONG, unix_time())) } else { String::new() };
    let header = (!force).then(|| ("if-none-match", "*".into()));
    let mut writers = Writers::start(client, on_done);
    let mut lines = lines.peekable();
    while lines.peek().is_some() {
        let mut body = Vec::new();
        let mut keys = 0;
        let size = writers.batch_bytes();
        while let Some(line) = lines.next_if(|_| keys == 0 || (keys < MAX_LINES && body.len() < size)) {
            body.extend(line);
            body.push(b'\n');
            keys += 1;
        }
        let request =
            Request { body: body.into(), header: header.clone(), ..Request::new(Method::POST, format!("/keys{skip}")) };
        writers.queue(request, keys).await?;
    }
    writers.finish().await
}
