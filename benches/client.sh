#!/bin/sh
# Builds a program outside the checkout from the packed client, and lets it read with a key from a node in another network namespace.
# Prints the number of its crates, the rate of each tenth of the reads, and the number of connections. Needs root.
# Environment: READS (100000); NETBELT_BIN, the directory with raft-node
set -eu

name=client.sh
root=$(cd "$(dirname "$0")/.." && pwd)
export build_profile=release
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need ip unshare nsenter

if [ "${1:-}" = --inside ]; then
    cd "$2"
    "$NETBELT_BIN/raft-node" keygen --out node.key
    (umask 077 && "$NETBELT_BIN/raft-node" keygen --client node.key >client.key)
    unshare -n "$NETBELT_BIN/raft-node" -q --id n1 --listen 0.0.0.0:7001 --advertise 10.77.0.2:7001 --key-file node.key --data-dir data \
        --ready-file ready >/dev/null &
    node=$!
    # shellcheck disable=SC2317
    stop_node() { kill "$node" && wait "$node"; }
    end_with stop_node
    eventually test -s ready || fail "the node is not ready"
    ip link add here type veth peer name there netns $node
    ip addr add 10.77.0.1/24 dev here && ip link set here up
    nsenter -t $node -n sh -c 'ip addr add 10.77.0.2/24 dev there && ip link set there up'
    target/release/reads "${READS:-100000}"
    awk '/^Tcp: [0-9]/ { print "connections:", $6 }' /proc/net/snmp
    exit
fi

need_cargo
find_tools raft-node
dir=$(mktemp -d)
remove_dir() { rm -rf "$dir"; }
end_with remove_dir
cargo package --manifest-path "$root/Cargo.toml" --locked --no-verify --quiet --target-dir "$dir/packed" -p netbelt-wire -p netbelt-base \
    -p netbelt-client
cd "$dir"
mkdir src
cat >Cargo.toml <<'END'
[package]
name = "reads"
edition = "2024"

[dependencies]
netbelt-client = "*"
tokio = { version = "1", features = ["macros", "rt"] }

[patch.crates-io]
END
for packed in packed/package/*.crate; do
    tar -xzf "$packed"
    crate=$(basename "$packed" .crate)
    echo "${crate%-*} = { path = \"$crate\" }" >>Cargo.toml
done
cat >src/main.rs <<'END'
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let tenth = std::env::args().nth(1).ok_or("name the number of reads")?.parse::<u32>()? / 10;
    let client = netbelt_client::Client::new(["10.77.0.2:7001"]).with_key_file("client.key")?;
    client.put("k", "v").await?;
    for _ in 0..10 {
        let start = std::time::Instant::now();
        for _ in 0..tenth {
            client.get("k").await?.ok_or("the key is missing")?;
        }
        println!("reads/s: {:.0}", f64::from(tenth) / start.elapsed().as_secs_f64());
    }
    Ok(())
}
END
cargo build --release --quiet --target-dir target
echo "crates, with the program: $(cargo tree --edges normal,build --prefix none | cut -d ' ' -f 1,2 | sort -u | wc -l)"
unshare -n "$root/benches/client.sh" --inside "$dir"
