//! Validates addresses on the command line, and suggests corrections for invalid ones.

use std::net::Ipv6Addr;

/// Validates `HOST:PORT` and trims surrounding whitespace. The host is a name, an IPv4 address, or an IPv6 address in brackets with an
/// optional interface (`[fe80::1%eth0]:7000`).
///
/// # Errors
/// Returns a message that names the mistake and shows a valid address.
pub fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let explain = |what: &str, write: &str| Err(format!("'{text}' {what}: write HOST:PORT, such as {write}"));
    if text.is_empty() {
        return explain("is not an address", "127.0.0.1:PORT");
    }
    if let Some((_, rest)) = text.split_once("://") {
        return explain("is a URL", rest.split('/').next().unwrap_or(rest));
    }
    if text.contains(char::is_whitespace) {
        return explain("has a blank in it", &text.split_whitespace().collect::<Vec<_>>().join(":"));
    }
    if let Some(inside) = text.strip_prefix('[') {
        let Some((host, rest)) = inside.split_once(']') else {
            return explain("has one bracket without the other", "[::1]:PORT");
        };
        return match rest.strip_prefix(':') {
            _ if !is_ipv6(host) => explain("has brackets, but they are only for IPv6 addresses", "[::1]:PORT"),
            Some(port) => checked_port(text, port),
            None => explain("has no port", &format!("[{host}]:PORT")),
        };
    }
    if text.contains(['[', ']']) {
        return explain("has one bracket without the other", "[::1]:PORT");
    }
    match text.rsplit_once(':') {
        None if text.parse::<u16>().is_ok() => explain("has no host", &format!("127.0.0.1:{text}")),
        None => explain("has no port", &format!("{text}:PORT")),
        Some((host, port)) if host.contains(':') => {
            let written = match (is_ipv6(host), port.parse::<u16>(), is_ipv6(text)) {
                (true, Ok(port), _) => format!("[{host}]:{port}"),
                (_, _, true) => format!("[{text}]:PORT"),
                (_, _, false) => "[::1]:PORT".to_owned(),
            };
            explain("has an IPv6 address without brackets", &written)
        }
        Some(("" | "*", port)) if port.parse::<u16>().is_ok() => {
            explain("has no host", &format!("127.0.0.1:{port}, or [::]:{port} to listen on every address"))
        }
        Some((_, port)) => checked_port(text, port),
    }
}

/// Validates the address of a node, written as `HOST:PORT` or `http://HOST:PORT`, or with a key as `https://HOST:PORT`. Returns
/// `HOST:PORT`.
///
/// # Errors
/// Fails like [`address`], and also if the URL has another scheme or a path.
pub fn node_address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let rest = match text.split_once("://") {
        None => return address(text),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
        Some(("https", rest)) if super::origin::is_set("--key-file", "NETBELT_KEY_FILE") => rest,
        Some(("https", rest)) => return Err(format!("'{text}' needs a key: pass --key-file, or write http://{rest}")),
        Some((scheme, rest)) => return Err(format!("'{text}': nodes do not speak {scheme}: write http://{rest}")),
    };
    match rest.split_once('/') {
        None | Some((_, "")) => address(rest.trim_end_matches('/')),
        Some((host, _)) => Err(format!("'{text}' has a path: write http://{host}")),
    }
}

pub(super) fn is_ipv6(host: &str) -> bool {
    match host.split_once('%') {
        Some((_, "")) => false,
        Some((ip, _)) => ip.parse::<Ipv6Addr>().is_ok(),
        None => host.parse::<Ipv6Addr>().is_ok(),
    }
}

fn checked_port(text: &str, port: &str) -> Result<String, String> {
    match port.parse::<u16>() {
        // Check the digits, because `str::parse` accepts a leading `+` that other parsers would reject.
        Ok(_) if port.bytes().all(|byte| byte.is_ascii_digit()) => Ok(text.to_owned()),
        Ok(_) | Err(_) => {
            Err(format!("'{text}' has no valid port: write HOST:PORT; a port is a number from 0 to 65535"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_requires_host_and_port() {
        for good in ["127.0.0.1:0", "localhost:7001", "[::1]:7001", "[fe80::1%eth0]:7001", "n2.example:65535"] {
            assert_eq!(address(good).as_deref(), Ok(good));
            assert_eq!(address(&format!(" {good} ")).as_deref(), Ok(good));
        }
        for bad in
            ["localhost:70000", "localhost:", "localhost:+1", "[::1]:x", "[::1]:", "[localhost]:1", "[::1%]:1", ""]
        {
            assert!(address(bad).unwrap_err().contains("HOST:PORT"), "{bad}");
        }
    }

    #[test]
    fn error_suggests_correction_for_invalid_address() {
        for (bad, what, write) in [
            ("localhost", "no port", "localhost:PORT"),
            ("9000", "no host", "127.0.0.1:9000"),
            (":9000", "no host", "127.0.0.1:9000, or [::]:9000 to listen on every address"),
            ("*:9000", "no host", "127.0.0.1:9000, or [::]:9000"),
            ("::1", "without brackets", "[::1]:PORT"),
            ("::1:9000", "without brackets", "[::1]:9000"),
            (":::9000", "without brackets", "[::]:9000"),
            ("fe80::1%eth0:9000", "without brackets", "[fe80::1%eth0]:9000"),
            ("[::1]", "no port", "[::1]:PORT"),
            ("[::1", "one bracket", "[::1]:PORT"),
            ("::1]:7001", "one bracket", "[::1]:PORT"),
            ("127.0.0.1 9000", "a blank", "127.0.0.1:9000"),
            ("http://127.0.0.1:9000/x", "a URL", "127.0.0.1:9000"),
        ] {
            let error = address(bad).unwrap_err();
            assert!(error.contains(what) && error.contains(&format!("such as {write}")), "{bad}: {error}");
        }
    }

    #[test]
    fn node_address_accepts_http_url() {
        for good in ["n1:7001", "http://n1:7001", "HTTP://n1:7001/", " http://n1:7001 "] {
            assert_eq!(node_address(good).as_deref(), Ok("n1:7001"));
        }
        assert!(node_address("https://n1:7001").unwrap_err().contains("write http://n1:7001"));
        assert!(node_address("http://n1:7001/kv").unwrap_err().contains("has a path: write http://n1:7001"));
        assert!(node_address("http://n1").unwrap_err().contains("no port"));
    }
}
