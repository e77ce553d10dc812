//! What to do instead of each flag of etcd.

/// Flags without their dashes, and the advice. `*` stands for any ending. The first match applies.
const ADVICE: &[(&str, &str)] = &[
    ("name", "instead of etcd's --name, use --id"),
    (
        "listen-client-urls listen-peer-urls listen-client-http-urls",
        "unlike etcd, raft-node has one port for clients and peers: use --listen HOST:PORT",
    ),
    ("listen-metrics-urls", "instead of this flag of etcd, use --listen-metrics HOST:PORT"),
    ("advertise-client-urls", "instead of this flag of etcd, use --advertise-client HOST:PORT"),
    ("initial-advertise-peer-urls", "instead of this flag of etcd, use --advertise HOST:PORT"),
    (
        "initial-cluster* discovery*",
        "instead of this flag of etcd, use --peer ID=HOST:PORT for a new cluster, or --join HOST:PORT for a running one",
    ),
    (
        "client-cert-auth",
        "omit this flag of etcd: with --key-file, each client needs a token or a certificate from --trusted-ca-file",
    ),
    (
        "peer-* auto-tls self-signed-cert-validity client-cert-file client-key-file",
        "instead of this flag of etcd, give all nodes the same --key-file from raft-node keygen",
    ),
    (
        "client-crl-file client-cert-allowed-*",
        "unlike etcd, raft-node admits every valid certificate from --trusted-ca-file: use a CA that has signed only the wanted clients",
    ),
    (
        "auth-token* bcrypt-cost",
        "unlike etcd, raft-node has no users and roles: use the full and the read-only token of raft-node keygen",
    ),
    (
        "cipher-suites tls-min-version tls-max-version",
        "omit this flag of etcd: raft-node offers TLS 1.3, and TLS 1.2 with ECDHE and AEAD ciphers",
    ),
    ("host-whitelist", "instead of this flag of etcd, use --server-name"),
    ("quota-backend-bytes", "instead of this flag of etcd, use --max-data SIZE"),
    ("auto-compaction-*", "instead of this flag of etcd, use --max-history SIZE"),
    ("snapshot-count", "instead of this flag of etcd, use --snapshot-every SIZE"),
    (
        "heartbeat-interval",
        "omit this flag of etcd and --election-timeout, which follows the network, or write --heartbeat 100ms --election-timeout 1s..2s",
    ),
    ("wal-dir", "unlike etcd, raft-node keeps its log in --data-dir"),
    ("config-file", "unlike etcd, raft-node has no configuration file: use the options or variables in --help"),
    (
        "log-* logger debug enable-log-rotation",
        "instead of this flag of etcd, use -v, -q or RUST_LOG; the log goes to stderr",
    ),
    (
        "experimental-* feature-gates enable-* v2-deprecation proxy* cors metrics grpc-keepalive-* backend-* socket-reuse-* raft-* \
         max-snapshots max-wals max-txn-ops max-request-bytes max-concurrent-streams max-learners pre-vote strict-reconfig-check \
         initial-election-tick-advance watch-progress-notify-interval unsafe-no-fsync skip-hash-check bump-revision mark-compacted",
        "omit this flag of etcd: raft-node has no such setting (see docs/etcd.md, 'What differs')",
    ),
];

pub(super) fn tip(option: &str) -> Option<&'static str> {
    let name = option.strip_prefix("--")?;
    let matches = |flag: &str| flag.strip_suffix('*').map_or(flag == name, |start| name.starts_with(start));
    ADVICE.iter().find(|(flags, _)| flags.split(' ').any(matches)).map(|(_, advice)| *advice)
}
