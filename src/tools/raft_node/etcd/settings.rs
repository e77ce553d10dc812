//! Collects the values of etcd's flags from the command line, the environment, the configuration file and the defaults.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::path::Path;

use clap::{Arg, ArgMatches, Args as _, Command};
use netbelt_base::escape::escaped;
use netbelt_cli::{Common, Failure, Kind, args};
use netbelt_node::raft::etcd::maintenance::ETCD_VERSION;
use netbelt_protocols::kv::request::MAX_REQUEST_BYTES;
use netbelt_protocols::kv::txn::MAX_OPERATIONS;

use super::config_file::{self, ConfigFile};
use super::flags::{self, Effect, TABLE, USUAL};

pub(crate) const NAME: &str = "etcd";

const WITHOUT_USERS: &str = "ALLOW_NONE_AUTHENTICATION";
const ROOT_PASSWORDS: [&str; 2] = ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"];
pub(super) const BITNAMI_DATA: &str = "/bitnami/etcd/data";
const BITNAMI_DEFAULTS: [(&str, &str); 3] = [
    ("data-dir", BITNAMI_DATA),
    ("listen-client-urls", "http://0.0.0.0:2379"),
    ("advertise-client-urls", "http://127.0.0.1:2379"),
];
/// Bitnami's image reads this file without any flag.
const BITNAMI_FILE: &str = "/opt/bitnami/etcd/conf/etcd.yaml";
/// The starts of our own settings and of Bitnami's. A configuration file replaces all others.
const NOT_OF_ETCD: &str = "max-history workers moved peers-have-no-data server-name root-password start-from-snapshot disaster-recovery conf-file cfg-";

const NOTES: &str = "Examples:\n  \
    netbelt etcd --data-dir data\n  \
    netbelt etcd --config-file /etc/etcd/etcd.conf.yml\n  \
    ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:12379 netbelt etcd\n\n\
    A flag has one or two dashes, and ETCD_DATA_DIR stands for --data-dir. etcd's other tuning flags are ignored, and its other security \
    flags are refused: see docs/etcd.md. NETBELT_KEY_FILE can replace peer certificates. ETCD_ROOT_PASSWORD enables users.\n\n\
    Exit codes: 0 stopped by a signal, 2 wrong or refused setting, 3 unknown host, 6 problem with a port, a file or the disk";

/// Defines the translated flags.
pub(crate) fn definition() -> Command {
    let translated = TABLE.iter().enumerate().filter_map(|(index, row)| {
        let flag = Arg::new(row.names).long(row.names).hide_short_help(index >= USUAL).allow_negative_numbers(true);
        match row.effect {
            Effect::Value { kind, default: "", help } => Some(flag.value_name(kind).help(help)),
            Effect::Value { kind, default, help } => {
                Some(flag.value_name(kind).help(format!("{help} [default: {default}]")))
            }
            Effect::Switch(help) => Some(optional_value(flag).require_equals(true).value_name("BOOL").help(help)),
            Effect::Variable | Effect::Ignored | Effect::Refused { .. } => None,
        }
    });
    // Scripts read the first line, "etcd Version: ...".
    let version = format!("Version: {ETCD_VERSION}\nraft-node {}", env!("CARGO_PKG_VERSION"));
    Common::augment_args(Command::new(NAME).args(translated))
        .about("Run raft-node with etcd's flags, variables and defaults")
        .long_about(None)
        .version(&*version.leak())
        .after_help(NOTES)
        .args_override_self(true)
}

/// Also defines the ignored and refused flags among `words`, for which the table has only patterns.
pub(super) fn definition_for(words: impl Iterator<Item = OsString>) -> Command {
    let mut command = definition();
    for word in words {
        if let Some(name) = flag_name(&word).filter(|name| flags::find(name).is_some())
            && command.get_arguments().all(|known| known.get_id() != name)
        {
            let name = &*name.to_owned().leak();
            command = command.arg(optional_value(Arg::new(name).long(name)).allow_negative_numbers(true).hide(true));
        }
    }
    command
}

fn optional_value(flag: Arg) -> Arg {
    flag.num_args(0..=1).default_missing_value("true")
}

fn flag_name(word: &OsString) -> Option<&str> {
    word.to_str()?.strip_prefix('-')?.trim_start_matches('-').split('=').next()
}

/// Turns `-name` into `--name`, but leaves short options and negative numbers.
pub(super) fn with_two_dashes(word: OsString) -> OsString {
    let is_long = flag_name(&word).is_some_and(|name| name.len() > 3 && name.starts_with(char::is_alphabetic));
    if is_long { format!("--{}", word.to_string_lossy().trim_start_matches('-')).into() } else { word }
}

/// Parses Go's and Bitnami's forms. An empty text may come from a variable that was meant to be true.
fn parse_switch(text: &str) -> Option<bool> {
    match text.trim() {
        "" => None,
        "t" | "T" => Some(true),
        "f" | "F" => Some(false),
        text => args::switch(text).ok(),
    }
}

/// Explains an ignored setting that asks for more than raft-node offers.
fn shortfall(name: &str, value: &str) -> Option<String> {
    let exceeds = |limit| value.parse().is_ok_and(|wanted: usize| wanted > limit);
    Some(match name {
        "max-txn-ops" if exceeds(MAX_OPERATIONS) => format!("a transaction has at most {MAX_OPERATIONS} operations"),
        "max-request-bytes" if exceeds(MAX_REQUEST_BYTES) => format!("a request has at most {MAX_REQUEST_BYTES} bytes"),
        "enable-v2" if parse_switch(value) == Some(true) => {
            "there is no v2 API. Use v3, in Patroni with etcd3".to_owned()
        }
        _ => return None,
    })
}

/// An empty variable is unset.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

/// Bitnami's image does not start without one of these variables.
pub(super) fn is_bitnami() -> bool {
    variable(WITHOUT_USERS).is_some() || has_root_password()
}

fn has_root_password() -> bool {
    ROOT_PASSWORDS.iter().any(|name| variable(name).is_some())
}

struct Given {
    /// The flag, the variable or the key, for messages.
    source: String,
    value: String,
    /// The line of a key in the configuration file.
    line: Option<usize>,
}

pub(super) struct Settings {
    given: BTreeMap<String, Given>,
    file: Option<ConfigFile>,
    /// The flags and variables that the file replaces.
    overridden: Vec<String>,
    unknown_variables: Vec<String>,
    pub(super) is_bitnami: bool,
}

impl Settings {
    pub(super) fn read(matches: &ArgMatches) -> Result<Self, Failure> {
        let mut found = Vec::new();
        let mut unknown_variables = Vec::new();
        for name in matches.ids().map(clap::Id::as_str).filter(|name| flags::find(name).is_some()) {
            let value = matches.get_one::<String>(name).cloned().unwrap_or_default();
            found.push((name.to_owned(), Given { source: format!("--{name}"), value, line: None }));
        }
        for (source, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
            let source = escaped(&source.to_string_lossy()).to_string();
            let Some(name) = source.strip_prefix("ETCD_") else { continue };
            let name = name.to_ascii_lowercase().replace('_', "-");
            if flags::find(&name).is_none() {
                unknown_variables.push(source);
            } else {
                let value = value.into_string().map_err(|_| Failure::usage(format!("{source} is not UTF-8")))?;
                found.push((name, Given { source, value, line: None }));
            }
        }
        let is_bitnami = is_bitnami();
        let named = found.iter().position(|(name, given)| name == config_file::FLAG && !given.value.is_empty());
        let of_bitnami = || (is_bitnami && Path::new(BITNAMI_FILE).exists()).then(|| BITNAMI_FILE.to_owned());
        let path = named.map(|index| found.remove(index).1.value).or_else(of_bitnami);
        let file = path.as_deref().map(ConfigFile::read).transpose()?;

        let mut given = BTreeMap::<_, Given>::new();
        let mut overridden = Vec::new();
        for (name, setting) in found {
            if file.is_some() && !NOT_OF_ETCD.split(' ').any(|start| name.starts_with(start)) {
                overridden.extend((!setting.value.is_empty()).then_some(setting.source));
            } else if let Some(other) = given.get(&name) {
                let one = &other.source;
                let other = setting.source;
                return Err(Failure::usage(format!("both {one} and {other} are set. Remove one of them")));
            } else {
                given.insert(name, setting);
            }
        }
        for (name, setting) in file.iter().flat_map(|file| &file.settings) {
            let source = escaped(&setting.key).into_owned();
            let value = setting.value.clone();
            given.entry(name.clone()).or_insert(Given { source, value, line: Some(setting.line) });
        }
        Ok(Self { given, file, overridden, unknown_variables, is_bitnami })
    }

    /// Fails at a refused setting, and logs those without an effect. No message has a value, which could be a password.
    pub(super) fn screen(&self) -> Result<(), Failure> {
        let refuse = |source: &str, why: &str| Err(Failure::usage(format!("cannot apply {source}: {why}")));
        if let Some(file) = &self.file {
            let ignoring = format!("ignoring {}: as in etcd, only {} applies", self.overridden.join(", "), file.name);
            // The file's own log level must not hide a lost protection.
            if self.overridden.iter().any(|source| config_file::is_about_security(source)) {
                tracing::error!("{ignoring}");
            } else if !self.overridden.is_empty() {
                tracing::warn!("{ignoring}");
            }
            for warning in &file.warnings {
                tracing::warn!("{warning}");
            }
        }
        let mut ignored = Vec::new();
        for (name, Given { source, value, .. }) in self.given.iter().filter(|(_, given)| !given.value.is_empty()) {
            match flags::find(name).map(|row| row.effect) {
                _ if flags::overridden_by(name).is_some_and(|flag| self.given(flag).is_some())
                    || flags::successor(name).is_some_and(|flag| self.given(flag) == Some(value)) =>
                {
                    ignored.push(source.as_str());
                }
                Some(Effect::Refused { harmless, why }) => {
                    if value != harmless && parse_switch(harmless).is_none_or(|on| parse_switch(value) != Some(on)) {
                        return refuse(&self.source(name), why);
                    }
                }
                Some(Effect::Ignored) => match shortfall(name, value) {
                    Some(why) => tracing::warn!("ignoring {source}, so clients may fail: {why}"),
                    None => ignored.push(source.as_str()),
                },
                Some(Effect::Value { .. } | Effect::Switch(_) | Effect::Variable) | None => {}
            }
        }
        if variable(WITHOUT_USERS).is_some_and(|value| parse_switch(&value) != Some(true)) && !has_root_password() {
            return refuse(&format!("{WITHOUT_USERS} other than yes"), "it needs a password. Set ETCD_ROOT_PASSWORD");
        }
        if let Some(name) =
            ["NETBELT_CERT_FILE", "NETBELT_TRUSTED_CA_FILE"].iter().find(|name| variable(name).is_some())
        {
            return refuse(name, "it belongs to raft-node's own command line. Use etcd's flags for certificates");
        }
        if !self.unknown_variables.is_empty() {
            tracing::warn!("ignoring unknown variables: {}", self.unknown_variables.join(", "));
        }
        if !ignored.is_empty() {
            tracing::info!("these settings have no effect on raft-node: {}", ignored.join(", "));
        }
        Ok(())
    }

    pub(super) fn given(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(|given| given.value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns the value or the default, which may be empty.
    pub(super) fn text(&self, name: &str) -> &str {
        let Some(Effect::Value { default, .. }) = flags::find(name).map(|row| row.effect) else {
            unreachable!("the table has no value for {name}")
        };
        // Bitnami's defaults are variables, which a file replaces.
        let has_defaults = self.is_bitnami && self.file.is_none();
        let of_bitnami = BITNAMI_DEFAULTS.iter().find(|(known, _)| has_defaults && *known == name);
        self.given(name).unwrap_or(of_bitnami.map_or(default, |(_, default)| default))
    }

    pub(super) fn switch(&self, name: &str) -> Result<bool, Failure> {
        let value = self.given.get(name).map_or(Some(false), |given| parse_switch(&given.value));
        value.ok_or_else(|| self.invalid(name, "must be true or false"))
    }

    pub(super) fn list<T>(&self, name: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, Failure> {
        let items = self.text(name).split_terminator(',');
        items.map(|item| parse(item.trim()).map_err(|why| self.invalid(name, why))).collect()
    }

    pub(super) fn source(&self, name: &str) -> String {
        match (self.given.get(name), &self.file) {
            (Some(Given { source, line: Some(line), .. }), Some(file)) => file.source(source, *line),
            (Some(given), _) => given.source.clone(),
            (None, _) => format!("--{name}"),
        }
    }

    /// With a configuration file, the advice to set a flag must name its key.
    pub(super) fn reword(&self, failure: Failure) -> Failure {
        if self.file.is_none() || failure.kind != Kind::Usage {
            return failure;
        }
        Failure::usage(config_file::with_keys(failure.to_string()))
    }

    pub(super) fn invalid(&self, name: &str, why: impl Display) -> Failure {
        Failure::usage(format!("{}: {why}", self.source(name)))
    }
}
