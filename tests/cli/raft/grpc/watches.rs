//! Watches that meet a large revision or a stop.

use tokio::time::timeout;

use super::client::{Grpc, Proto, Responses, proto};
use crate::common::{TestNode, WAIT_TIMEOUT, data_dir, node_in};

async fn next(stream: &mut Responses) -> Proto {
    timeout(WAIT_TIMEOUT, stream.next()).await.unwrap().unwrap().unwrap()
}

async fn watch(grpc: &Grpc, request: Proto) -> Responses {
    let mut stream = grpc.open("Watch/Watch", &proto(1, request)).await.unwrap();
    assert_eq!(next(&mut stream).await.number(3), 1, "created");
    stream
}

#[tokio::test]
async fn large_delete_arrives_as_one_response_and_a_stop_sends_no_unrequested_progress() {
    let dir = data_dir();
    let mut command = node_in(dir.path(), "n1");
    command.args(["--max-history", "64KiB"]);
    let node = TestNode::start(command);
    node.wait_healthy();
    let grpc = Grpc::connect(node.addr).await.unwrap();
    for number in 0..7 {
        grpc.call("KV/Put", &proto(1, format!("k/{number}")).with(2, vec![b'v'; 1 << 20])).await.unwrap();
    }
    let mut own = watch(&grpc, proto(1, "k").with(2, "l").with_number(6, 1)).await;
    let mut quiet = watch(&grpc, proto(1, "quiet")).await;
    grpc.call("KV/DeleteRange", &proto(1, "k").with(2, "l")).await.unwrap();
    grpc.call("KV/Put", &proto(1, "k").with(2, "v")).await.unwrap();
    let sizes: Vec<_> = next(&mut own).await.all(11).iter().map(|event| event.get(3).get(5).as_ref().len()).collect();
    assert_eq!(sizes, [1 << 20; 7]);
    assert_eq!(next(&mut own).await.get(11).get(2).number(3), 10);
    node.process.signal("TERM");
    assert_eq!(quiet.next().await.unwrap_err().to_string(), "code 14: etcdserver: server stopped");
}
