use proptest::prelude::*;

use super::*;

/// Returns the flags and the warnings.
#[track_caller]
fn read(text: impl AsRef<[u8]>) -> (String, String) {
    let file = ConfigFile::parse("f", text.as_ref()).unwrap();
    let flags: Vec<_> = file.settings.iter().map(|(flag, setting)| format!("{flag}={}", setting.value)).collect();
    (flags.join(" "), file.warnings.join("\n"))
}

#[track_caller]
fn assert_refused(text: impl AsRef<[u8]>, wanted: &str) {
    let shown = String::from_utf8_lossy(text.as_ref());
    let Err(why) = ConfigFile::parse("f", text.as_ref()) else { panic!("accepted: {shown}") };
    assert!(why.contains(wanted) && !why.contains("hunter2"), "{why}");
}

#[test]
fn each_key_of_a_section_has_a_flag() {
    assert_eq!(section_keys().find(|(flag, _)| flags::find(flag).is_none()), None);
}

#[test]
fn all_spellings_of_a_file_give_the_same_flags() {
    let plain = "name: a # é\ncipher-suites:\n- X\n- Y\npeer-transport-security:\n  cert-file: 'p: q'\n  key-file:\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{plain}").encode_utf16().flat_map(unit).collect();
    let spellings: [Vec<u8>; _] = [
        plain.into(),
        plain.replace('\n', "\r\n").into(),
        plain.replace('\n', "\r").into(),
        format!("\u{feff}{plain}").into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        [b"# caf\xe9\n", plain.as_bytes()].concat(),
        format!("%YAML 1.1\n---\n{plain}...\n---\n# nothing\n").into(),
        format!("{plain}name: a\ndata-dir: ~\nwal-dir: null\nclient-transport-security:\n").into(),
        "{\n\t\"name\":\"a\",\n\t\"cipher-suites\": [\"X\",\"Y\"],\n\t\"peer-transport-security\":{\n\t\t\"cert-file\":\t\"p: q\"}\n}".into(),
        "Name:\t!!str a\ncipher-suites: [\n  X,\n  Y\n]\nPEER-transport-security: {Cert-File: \"p\\x3a q\"}".into(),
        "name: a\ncipher-suites: [\nX,\n'Y',\n]\npeer-transport-security: {\ncert-file: 'p:\nq'\n}".into(),
        "name: >-\n  a\ncipher-suites: X,Y\nx-tls: &tls\n  cert-file: 'p: q'\npeer-transport-security: *tls".into(),
        "name: a\ncipher-suites: X,Y\nx-a: &x {cert-file: o}\npeer-transport-security:\n  <<: *x\n  cert-file: 'p: q'".into(),
        "name: a\ncipher-suites: X,Y\npeer-transport-security:\n  <<: [{cert-file: 'p: q'}, {cert-file: o}]".into(),
    ];
    for text in spellings {
        let shown = String::from_utf8_lossy(&text);
        assert_eq!(read(&text), ("cipher-suites=X,Y name=a peer-cert-file=p: q".into(), String::new()), "{shown}");
    }
}

#[test]
fn only_numeric_settings_are_read_as_numbers() {
    for number in ["1000000", "+1000000", "1_000_000", "1e6", "1.0e+06", "0xF4240", "03641100", "'1000000'"] {
        assert_eq!(read(format!("quota-backend-bytes: {number}")).0, "quota-backend-bytes=1000000");
    }
    for kept in
        ["name: 010", "name: 1.10", "name: no", "election-timeout: 1.5", "election-timeout: 1e30", "max-txn-ops: 0"]
    {
        assert_eq!(read(kept).0, kept.replace(": ", "="));
    }
}

#[test]
fn sections_translate_into_flags() {
    let text = "client-transport-security: {client-cert-auth: Y, auto-tls: n, allowed-cn: []}\nsocket-options: {reuse-port: true}\n\
        peer-transport-security: {peer-client-cert-auth: true, allowed-cn: [a, b], allowed-hostname: h}\n\
        discovery-config: {endpoints: [e]}";
    let flags = "auto-tls=false client-cert-allowed-cn= client-cert-auth=true discovery-endpoints=e peer-cert-allowed-cn=a,b \
        peer-cert-allowed-hostname=h peer-client-cert-auth=true socket-reuse-port=true";
    assert_eq!(read(text), (flags.into(), String::new()));
}

#[test]
fn key_that_loses_no_protection_only_warns() {
    for (text, flags, warning) in [
        ("# nothing", "", "f has no settings"),
        ("name: a\ndata_dir: d", "name=a", "unknown key data_dir (f:2)"),
        ("config-file: g", "", "unknown key config-file"),
        ("\"\\e\": 1", "", "unknown key \\"),
        ("member:\n  name: a", "", "unknown key member (f:1)"),
        ("enable-tls: false", "", "unknown key enable-tls"),
        ("client-cert-auth: false\ncert-file:", "", "which belongs in client-transport-security.cert-file"),
        ("peer-key-file: k\npeer-transport-security: {key-file: k}", "peer-key-file=k", "peer-key-file (f:1)"),
        ("name: a\nname: b", "name=b", "name (f:1), because line 2 replaces it"),
        (
            "peer-transport-security: {auto-tls: false}\npeer-transport-security: {key-file: k}",
            "peer-key-file=k",
            "line 2",
        ),
    ] {
        let found = read(text);
        assert!(found.0 == flags && found.1.contains(warning), "{text}: {found:?}");
    }
}

#[test]
fn key_that_would_lose_a_protection_is_refused() {
    for (text, why) in [
        ("client-transport-security:\n  client-cert-auht: true", "client-transport-security.client-cert-auht (f:2)"),
        ("peer-transport-security:\n  name:", "no such key"),
        ("client-transport-security: {peer-client-cert-auth: true}", "no such key"),
        ("client-transport-security:\n- cert-file: c", "it is a section"),
        ("client-transport-securty: {cert-file: c}", "so cert-file would protect nothing"),
        ("etcd:\n  members:\n  - trustedCAFile: c", "so trustedCAFile would protect nothing"),
        ("log-outputs: {cert-file: c}", "so cert-file would protect nothing"),
        ("socket-options: {cert-file: c}", "no such key"),
        ("unused: &tls {cert-file: c}", "no such section"),
        ("x-a: &tls {cert-file: c}\nb: *tls", "b (f:2)"),
        ("client: &tls {cert-file: c}\npeer-transport-security: *tls", "client (f:1)"),
        ("trusted_ca_file: &ca c\npeer-transport-security: {trusted-ca-file: *ca}", "trusted_ca_file (f:1)"),
        ("client-transport-security: {tls-min-version: TLS1.3}", "Move it to the top level"),
        ("tls: {on: true}", "no such key"),
        ("tls_min_version: TLS1.3", "no such key"),
        ("cipher-suite: [X]", "no such key"),
        ("allowed-cn: a", "no such key"),
        ("password: hunter2", "no such key"),
        ("client-transport-security:\ntrusted-ca-file: c", "Move it to client-transport-security.trusted-ca-file"),
        ("peer-client-cert-auth: true", "Move it to peer-transport-security.client-cert-auth"),
        ("cert-file: c\nclient-transport-security: {cert-file: d}", "top level"),
        ("tls-min-version: TLS1.3\nTLS-min-version:", "(f:1): line 2 replaces it"),
        ("peer-transport-security: {key-file: k}\npeer-transport-security: {cert-file: c}", "line 2 replaces it"),
        ("peer-transport-security: {peer-client-cert-auth: true, client-cert-auth: false}", "replaces it"),
        ("peer-transport-security: {client-cert-auth: true, <<: {client-cert-auth: false}}", "replaces it"),
        ("peer-transport-security: {allowed-cn: ['a,b']}", "comma"),
        ("peer-transport-security: {allowed-cn: ['']}", "empty"),
        ("peer-transport-security:\n  allowed-hostname:\n  -", "empty"),
        ("name: a\n---\ntls-min-version: TLS1.3", "line 3: etcd would skip"),
        ("name: a\n\x01tls-min-version: TLS1.3", "line 2: it has a control character"),
    ] {
        assert_refused(text, why);
    }
}

#[test]
fn malformed_file_is_refused_with_its_line() {
    for (text, why) in [
        (&b"name: a\n  root-password: hunter2"[..], "f, line 2: bad YAML"),
        (b"name: 'hunter2", "bad YAML"),
        (b"# variables\nETCD_ROOT_PASSWORD=hunter2", "line 2: a setting must have the form KEY: VALUE"),
        (b"data-dir: {{ dir }}", "template"),
        (b"data-dir: [a, b]", "not a list"),
        (b"data-dir:\n  name: a", "not a section"),
        (b"data-dir: caf\xe9", "not UTF-8"),
        (b"\xff\xfea\0:", "not text in that encoding"),
        (b"name: !vault hunter2", "tag"),
        (b"name: *a", "bad YAML"),
        (b"name: &a [*a]", "contains itself"),
        (b"<<: a", "only mappings"),
    ] {
        assert_refused(text, why);
    }
}

#[test]
fn size_depth_and_aliases_are_bounded() {
    assert_eq!(read("#".repeat(MAX_FILE_BYTES - 8) + "\nname: a").0, "name=a");
    assert_refused("#".repeat(MAX_FILE_BYTES + 1), "at most 1 MiB");
    assert_refused(format!("a: {}{}", "[".repeat(20), "]".repeat(20)), "nest");
    assert_refused(format!("a:\n{}", "- ".repeat(10_000)), "line 2");
    let chain = |links, width| {
        let link = |number: usize| format!("a{0}: &a{0} [{1}]\n", number + 1, format!("*a{number}, ").repeat(width));
        format!("a0: &a0 x\n{}", (0..links).map(link).collect::<String>())
    };
    read(chain(3, 9));
    assert_refused(chain(30, 9), "too many values");
    assert_refused(chain(1000, 1), "too many values");
    assert_refused(format!("a: &a {}\nb: [{}]", "x".repeat(10_000), "*a,".repeat(1000)), "too many values");
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in r#"(name|peer-transport-security|cert-file|<<|: |- |\n|\n  |&a |\*a|---|!!str |[\[\]{},'"|>?#\t%é]){0,24}"#) {
        drop(ConfigFile::parse("f", text.as_bytes()));
    }

    #[test]
    fn damaged_file_is_read_or_refused(is_utf16: bool, changes in proptest::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
        let text = "\u{feff}max-txn-ops: 0x1_0e3\nx-a: &a {cert-file: \"\\u00e9\"}\npeer-transport-security:\n  <<: *a\n  allowed-cn: [é]";
        let mut bytes = if is_utf16 { text.encode_utf16().flat_map(u16::to_be_bytes).collect() } else { text.as_bytes().to_vec() };
        prop_assert!(ConfigFile::parse("f", &bytes).is_ok());
        for (index, byte) in changes {
            *index.get_mut(&mut bytes) = byte;
        }
        drop(ConfigFile::parse("f", &bytes));
    }
}
