//! Translates the flags that narrow TLS: versions, cipher suites, and the names of peers.

use netbelt_cli::Failure;
use netbelt_client::tls::ciphers::{self, Suites};
use netbelt_node::net::x509::AllowedNames;

use super::settings::Settings;

const MIN: &str = "tls-min-version";
const MAX: &str = "tls-max-version";
const CIPHERS: &str = "cipher-suites";
pub(super) const NAME_FLAGS: [&str; 2] = ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"];

/// Returns the suites of the allowed versions. As in Go, the list of ciphers does not apply to TLS 1.3.
pub(super) fn suites(settings: &Settings) -> Result<Suites, Failure> {
    let has_tls12 = match settings.text(MIN) {
        "TLS1.2" => true,
        "TLS1.3" => false,
        _ => return Err(settings.invalid(MIN, "must be TLS1.2 or TLS1.3")),
    };
    let has_tls13 = settings.text(MAX) != "TLS1.2";
    if has_tls13 && settings.text(MAX) != "TLS1.3" {
        // A higher version weakens nothing.
        tracing::warn!("ignoring {}, which must be TLS1.2 or TLS1.3", settings.source(MAX));
    }
    // Go also names ChaCha20 without its hash.
    let full_name =
        |name: &str| Ok(if name.ends_with("POLY1305") { format!("{name}_SHA256") } else { name.to_owned() });
    let listed = settings.list(CIPHERS, full_name)?;
    if !has_tls12 && !has_tls13 {
        return Err(settings.invalid(MIN, format!("it is above {}. Remove one of them", settings.source(MAX))));
    } else if !has_tls12 && !listed.is_empty() {
        let why = format!("it applies only to TLS 1.2, which {} excludes. Remove one of them", settings.source(MIN));
        return Err(settings.invalid(CIPHERS, why));
    }
    let is_listed = |name: &String| listed.is_empty() || listed.contains(name);
    let tls12: Vec<_> = ciphers::tls12_names().filter(|name| has_tls12 && is_listed(name)).collect();
    // A list with a suite of TLS 1.3 shows that the clients have that version.
    let lists_tls13 = listed.iter().any(|name| name.starts_with("TLS_AES_") || name.starts_with("TLS_CHACHA20_"));
    if has_tls12 && tls12.is_empty() && !(has_tls13 && lists_tls13) {
        let offered = ciphers::tls12_names().collect::<Vec<_>>().join(", ");
        return Err(settings.invalid(CIPHERS, format!("raft-node has none of these for TLS 1.2. Add one of {offered}")));
    }
    Ok(Suites { tls12, has_tls13 })
}

pub(super) fn allowed_names(settings: &Settings) -> Result<AllowedNames, Failure> {
    let name = |name: &str| if name.is_empty() { Err("a name is empty".to_owned()) } else { Ok(name.to_owned()) };
    let [common, hosts] = NAME_FLAGS;
    match NAME_FLAGS.map(|flag| settings.given(flag).is_some()) {
        [false, false] => Ok(AllowedNames::Any),
        [true, false] => settings.list(common, name).map(AllowedNames::Common),
        [false, true] => settings.list(hosts, name).map(AllowedNames::Hosts),
        [true, true] => {
            Err(settings.invalid(common, format!("it excludes {}. Remove one of them", settings.source(hosts))))
        }
    }
}
