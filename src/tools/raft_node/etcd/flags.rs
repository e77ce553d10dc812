//! The table of etcd's flags: their effect under the name `etcd`, and what replaces them in raft-node's own command line.

use Effect::{Ignored, Refused, Switch, Value};

#[derive(Clone, Copy)]
pub(super) enum Effect {
    /// A translated flag, with the name of its value, its default and its help.
    Value { kind: &'static str, default: &'static str, help: &'static str },
    /// A translated flag without a value, with its help.
    Switch(&'static str),
    /// A translated variable of Bitnami's image, which the help does not offer as a flag.
    Variable,
    /// Tuning without a meaning here, or a limit that raft-node keeps anyway.
    Ignored,
    /// The node does not start, unless the flag is empty or has the `harmless` value.
    Refused { harmless: &'static str, why: &'static str },
}

pub(super) struct Row {
    /// Flags without their dashes. `*` stands for any ending.
    pub(super) names: &'static str,
    pub(super) effect: Effect,
    /// Empty if raft-node has an option of this name, or if only Bitnami's image has the setting.
    advice: &'static str,
}

const fn value(names: &'static str, [kind, default, help]: [&'static str; 3], advice: &'static str) -> Row {
    Row { names, effect: Value { kind, default, help }, advice }
}

const fn switch(names: &'static str, help: &'static str, advice: &'static str) -> Row {
    Row { names, effect: Switch(help), advice }
}

const fn ignored(names: &'static str, advice: &'static str) -> Row {
    Row { names, effect: Ignored, advice }
}

const fn refused(names: &'static str, harmless: &'static str, why: &'static str, advice: &'static str) -> Row {
    Row { names, effect: Refused { harmless, why }, advice }
}

const ONE_PORT: &str = "unlike etcd, raft-node has one port for clients and peers: use --listen HOST:PORT";
const MEMBERS: &str =
    "instead of this flag of etcd, use --peer ID=HOST:PORT for a new cluster, or --join HOST:PORT for a running one";
const KEY: &str = "instead of this flag of etcd, give all nodes the same --key-file from raft-node keygen";
const TOKENS: &str = "omit this flag of etcd: a token lasts until its password changes, and bcrypt has the cost 10";
const TLS: &str = "omit this flag of etcd: raft-node offers TLS 1.3, and TLS 1.2 with ECDHE and AEAD ciphers";
const LOG: &str = "instead of this flag of etcd, use -v, -q or RUST_LOG; the log goes to stderr";
const NO_SETTING: &str = "omit this flag of etcd: raft-node has no such setting (see docs/etcd.md, 'What differs')";

/// The first match applies. `-h` shows the first [`USUAL`] rows.
pub(super) const TABLE: &[Row] = &[
    value("name", ["NAME", "default", "Name of this member"], "instead of etcd's --name, use --id"),
    value("data-dir", ["DIR", "", "Directory for the data [default: NAME.etcd]"], ""),
    value("listen-client-urls", ["URLS", "http://localhost:2379", "Ports for clients"], ONE_PORT),
    value("listen-peer-urls", ["URLS", "http://localhost:2380", "Ports for peers"], ONE_PORT),
    value("initial-cluster", ["LIST", "", "All members, as NAME=PEER_URL,...; with data, only a hint"], MEMBERS),
    value("initial-cluster-state", ["STATE", "new", "With 'existing', an empty node joins the others"], MEMBERS),
    value("initial-cluster-token", ["TOKEN", "", "A node with another token joins only after member add"], MEMBERS),
    value(
        "advertise-client-urls",
        ["URLS", "", "This member's URLs in the member list [default: its ports for clients]"],
        "instead of this flag of etcd, use --advertise-client HOST:PORT",
    ),
    value(
        "initial-advertise-peer-urls",
        ["URLS", "", "This member's URL for peers; the first one counts"],
        "instead of this flag of etcd, use --advertise HOST:PORT",
    ),
    value("listen-client-http-urls", ["URLS", "", "Further ports for clients"], ONE_PORT),
    value(
        "listen-metrics-urls",
        ["URLS", "", "Ports for probes and /metrics"],
        "instead of this flag of etcd, use --listen-metrics HOST:PORT",
    ),
    value("cert-file", ["FILE", "", "Certificate of the https ports for clients and metrics"], ""),
    value("key-file", ["FILE", "", "Private key of that certificate"], ""),
    value("trusted-ca-file", ["FILE", "", "Demand a certificate from these CAs at the https ports"], ""),
    switch(
        "client-cert-auth",
        "Take the common name of a client's certificate as its user. Needs --trusted-ca-file",
        "omit this flag of etcd: with --key-file, each client needs a token or a certificate from --trusted-ca-file",
    ),
    value("peer-cert-file", ["FILE", "", "Certificate of the peer ports, and for dialling the peers"], KEY),
    value("peer-key-file", ["FILE", "", "Private key of that certificate"], KEY),
    value("peer-trusted-ca-file", ["FILE", "", "CAs whose certificates admit a member"], KEY),
    switch("peer-client-cert-auth", "Do not start without --peer-trusted-ca-file", KEY),
    value("peer-cert-allowed-cn", ["LIST", "", "A peer's certificate must have one of these common names"], KEY),
    value("peer-cert-allowed-hostname", ["LIST", "", "A peer's certificate must be valid for one of these hosts"], KEY),
    value(
        "quota-backend-bytes",
        [
            "BYTES",
            "",
            "Limit of the data [maximum: about a quarter of the memory; default: that, and a tenth of the volume]",
        ],
        "instead of this flag of etcd, use --max-data SIZE",
    ),
    value(
        "heartbeat-interval",
        ["MS", "100", "Time between two heartbeats"],
        "omit this flag of etcd and --election-timeout, which follows the network, or write --heartbeat 100ms --election-timeout 1s..2s",
    ),
    value(
        "election-timeout",
        ["MS", "1000", "Minimum election timeout. With neither timer set, shorter defaults apply"],
        "",
    ),
    value("tls-min-version", ["VERSION", "TLS1.2", "TLS1.2 or TLS1.3"], TLS),
    value("tls-max-version", ["VERSION", "TLS1.3", "TLS1.2 or TLS1.3; links with NETBELT_KEY_FILE keep TLS1.3"], TLS),
    value("cipher-suites", ["LIST", "", "Allowed ciphers for TLS 1.2 [default: ECDHE with AES-GCM or ChaCha20]"], TLS),
    value("log-level", ["LEVEL", "info", "debug logs more; error, panic and fatal log only errors"], LOG),
    value(
        "max-history",
        [
            "SIZE",
            "",
            "Fixed memory for past revisions, as in raft-node [default: a quarter of the data limit, from 8MiB to 512MiB, and up to four \
             times that to cover five minutes]",
        ],
        "",
    ),
    value("workers", ["N", "", "Number of threads that serve clients, with the default of raft-node"], ""),
    switch("moved", "Accept a data directory that was moved, as raft-node does", ""),
    switch("peers-have-no-data", "Start a new cluster without unreachable members, as raft-node does", ""),
    value("server-name", ["HOSTS", "", "Further names of this node for the header Host, as in raft-node"], ""),
    Row { names: "root-password root-password-file", effect: Effect::Variable, advice: "" },
    refused(
        "peer-auto-tls",
        "false",
        "raft-node makes no certificate for peers. Set --peer-cert-file, or replace the setting with NETBELT_KEY_FILE",
        KEY,
    ),
    refused(
        "peer-crl* peer-cert-allowed-*",
        "",
        "raft-node checks only the CA and the names of a peer. Use --peer-cert-allowed-cn or --peer-cert-allowed-hostname",
        KEY,
    ),
    refused(
        "peer-cert* peer-key* peer-client* peer-trusted* peer-ca*",
        "",
        "a member has one certificate for both directions. Set only --peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
        KEY,
    ),
    refused("auto-tls", "false", "raft-node makes no certificate for clients. Set --cert-file and --key-file", KEY),
    refused(
        "client-crl* client-cert-allowed-*",
        "",
        "raft-node admits every valid certificate from --trusted-ca-file. Use a CA that has signed only the wanted clients",
        "unlike etcd, raft-node admits every valid certificate from --trusted-ca-file: use a CA that has signed only the wanted clients",
    ),
    refused(
        "ca-file trusted-ca* client-cert-auth*",
        "",
        "raft-node reads the CAs of its clients only from --trusted-ca-file. Set only that flag",
        "instead of this flag of etcd, use --trusted-ca-file",
    ),
    refused(
        "host-whitelist",
        "*",
        "raft-node checks host names only on loopback. Remove the setting, or use https",
        "instead of this flag of etcd, use --server-name",
    ),
    refused(
        "enable-grpc-gateway",
        "true",
        "each client port of raft-node has the gateway. Remove the setting",
        NO_SETTING,
    ),
    value(
        "config-file",
        ["FILE", "", "etcd's YAML file, which replaces etcd's other flags and variables"],
        "only netbelt etcd reads etcd's configuration file: use that command, or the options in --help",
    ),
    refused(
        "conf-file cfg-*",
        "",
        "raft-node does not run Bitnami's scripts. Use --config-file, or etcd's variables",
        "",
    ),
    refused(
        "discovery discovery-srv discovery-token discovery-endpoints",
        "",
        "raft-node has no discovery. List the members in --initial-cluster",
        MEMBERS,
    ),
    refused("proxy", "off", "raft-node is no proxy. Give clients the URLs of the members", NO_SETTING),
    refused(
        "force-new-cluster",
        "false",
        "it is a separate step here. Run raft-node --id NAME --data-dir DIR --force-new-cluster once instead, with --cacert, \
         --cert and --key if the peers have certificates, and let the others join with empty directories and --initial-cluster-state=existing",
        "",
    ),
    refused(
        "start-from-snapshot disaster-recovery",
        "false",
        "raft-node does not run Bitnami's scripts. Use etcdutl snapshot restore",
        "",
    ),
    ignored("discovery-*", MEMBERS),
    ignored("self-signed-cert-validity client-cert-file client-key-file peer-skip-client-san-verification", KEY),
    ignored("auth-token auth-token-ttl bcrypt-cost", TOKENS),
    ignored("auto-compaction-*", "instead of this flag of etcd, use --max-history SIZE"),
    ignored("snapshot-count", "instead of this flag of etcd, use --snapshot-every SIZE"),
    ignored("wal-dir", "unlike etcd, raft-node keeps its log in --data-dir"),
    ignored("log-* logger debug enable-log-rotation", LOG),
    ignored(
        "experimental-* feature-gates enable-v2 enable-pprof enable-distributed-tracing distributed-tracing-* v2-deprecation proxy-* \
         cors metrics grpc-keepalive-* backend-* socket-reuse-* raft-* max-snapshots max-wals max-txn-ops max-request-bytes \
         max-concurrent-streams max-learners pre-vote strict-reconfig-check initial-election-tick-advance unsafe-no-fsync \
         watch-progress-notify-interval snapshot-catchup-entries compaction-* corrupt-check-time warning-* unsupported-arch \
         compact-hash-check-time downgrade-check-time bootstrap-defrag-threshold-megabytes memory-mlock \
         skip-hash-check bump-revision mark-compacted",
        NO_SETTING,
    ),
];
pub(super) const USUAL: usize = 5;

pub(super) fn find(name: &str) -> Option<&'static Row> {
    let matches = |flag: &str| flag.strip_suffix('*').map_or(flag == name, |start| name.starts_with(start));
    TABLE.iter().find(|row| row.names.split(' ').any(matches))
}

/// Returns the flag beside which `name` has no effect, also in etcd.
pub(super) fn overridden_by(name: &str) -> Option<&'static str> {
    match name {
        "auto-tls" => Some("cert-file"),
        "peer-auto-tls" => Some("peer-cert-file"),
        _ => None,
    }
}

/// Returns the flag that has replaced `name` in etcd. Files often set both to the same value.
pub(super) fn successor(name: &str) -> Option<&'static str> {
    match name {
        "ca-file" => Some("trusted-ca-file"),
        "peer-ca-file" => Some("peer-trusted-ca-file"),
        _ => None,
    }
}

/// Returns the advice for a flag of etcd in raft-node's own command line.
pub(crate) fn tip(option: &str) -> Option<&'static str> {
    Some(find(option.strip_prefix("--")?)?.advice).filter(|advice| !advice.is_empty())
}
