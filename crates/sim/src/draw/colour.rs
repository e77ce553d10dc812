//! The colours of the light and dark themes, as CSS classes: `s-NAME` sets the stroke and `f-NAME` sets the fill.

use super::timeline::{Kind, Role, Words};

#[derive(Clone, Copy, Debug)]
pub enum Theme {
    /// Light or dark, as the browser prefers.
    Auto,
    Light,
    Dark,
}

/// Each colour as (name, light theme, dark theme). The message colours are distinguishable with red-green colour blindness.
const COLOURS: &[(&str, &str, &str)] = &[
    ("paper", "#ffffff", "#0d1117"),
    ("card", "#f4f6f8", "#161b22"),
    ("ink", "#1f2933", "#e6edf3"),
    ("soft", "#52606d", "#9da7b3"),
    ("grid", "#e4e7eb", "#262c36"),
    ("edge", "#9aa5b1", "#6e7681"),
    ("leader", "#7fc98f", "#238636"),
    ("candidate", "#f7d774", "#8a6100"),
    ("precandidate", "#fbefc6", "#4a3c12"),
    ("follower", "#d9e2ec", "#30363d"),
    ("vote", "#d55e00", "#ff8c42"),
    ("prevote", "#b8860b", "#e3b341"),
    ("append", "#0072b2", "#58a6ff"),
    ("heartbeat", "#9aa5b1", "#8b949e"),
    ("snapshot", "#8e44ad", "#bc8cff"),
    ("read", "#009e9e", "#39c5cf"),
    ("forward", "#8c6d46", "#d2a679"),
    ("transfer", "#c2185b", "#ff7bb0"),
    ("bad", "#c81e1e", "#f85149"),
    ("good", "#1f7a33", "#3fb950"),
    ("commit", "#14532d", "#56d364"),
    ("term0", "#d5eeee", "#1d4a4a"),
    ("term1", "#cfe3f7", "#1f3a5f"),
    ("term2", "#fbe3c0", "#5c3d10"),
    ("term3", "#d8efd0", "#23472b"),
    ("term4", "#ecd6f2", "#46285a"),
    ("term5", "#f8d3d3", "#5c2626"),
];

/// Returns the CSS style sheet for `theme`.
pub(super) fn style(theme: Theme) -> String {
    let rules = |dark: bool| {
        let rule = |&(name, day, night): &(&str, &str, &str)| {
            let colour = if dark { night } else { day };
            format!(".s-{name}{{stroke:{colour}}}.f-{name}{{fill:{colour}}}")
        };
        COLOURS.iter().map(rule).collect::<Vec<_>>().join("\n")
    };
    match theme {
        Theme::Light => rules(false),
        Theme::Dark => rules(true),
        Theme::Auto => format!("{}\n@media (prefers-color-scheme:dark){{\n{}\n}}", rules(false), rules(true)),
    }
}

/// The colour and the legend text of each message kind.
const KINDS: [(Kind, &str, &str); 8] = [
    (Kind::PreVote, "prevote", "pre-vote"),
    (Kind::Vote, "vote", "vote"),
    (Kind::Append, "append", "entries"),
    (Kind::Heartbeat, "heartbeat", "heartbeat"),
    (Kind::Snapshot, "snapshot", "snapshot"),
    (Kind::Read, "read", "read"),
    (Kind::Forward, "forward", "forwarded request"),
    (Kind::Transfer, "transfer", "leadership transfer"),
];

/// The colour and the legend text of each role.
const ROLES: [(Role, &str, &str); 5] = [
    (Role::Leader, "leader", "leader"),
    (Role::Candidate, "candidate", "candidate: asks for votes"),
    (Role::PreCandidate, "precandidate", "asks for pre-votes"),
    (Role::Follower, "follower", "follower"),
    (Role::Down, "paper", "down"),
];

/// Colours for the message types of protocols other than Raft. Each colour is named after the Raft message that also uses it.
const OTHERS: [&str; 7] = ["append", "vote", "snapshot", "read", "transfer", "prevote", "forward"];

/// Returns all message kinds that the picture may contain, each with its colour and name.
pub(super) fn kinds(words: &Words) -> Vec<(Kind, &'static str, &str)> {
    let other = |(place, name)| (Kind::Other(place), of_kind(Kind::Other(place)), name);
    KINDS.into_iter().chain(words.types.iter().map(String::as_str).enumerate().map(other)).collect()
}

/// Returns all roles that the picture may contain, each with its colour and name.
pub(super) fn roles(words: &Words) -> Vec<(Role, String, &str)> {
    let name = |role, name| if role == Role::Candidate && !words.is_raft { "candidate" } else { name };
    let known = ROLES.into_iter().map(move |(role, colour, raft)| (role, colour.to_owned(), name(role, raft)));
    let other = |(place, name)| (Role::Other(place), of_term(place as u64), name);
    known.chain(words.states.iter().map(String::as_str).enumerate().map(other)).collect()
}

pub(super) fn of_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Other(place) => OTHERS[place % OTHERS.len()],
        known => KINDS.iter().find(|(kind, _, _)| *kind == known).map_or("ink", |(_, colour, _)| colour),
    }
}

/// Returns the colour and the name of a role. The name of `Role::Plain` is empty.
pub(super) fn of_role(role: Role, words: &Words) -> (String, &str) {
    match role {
        Role::Plain(place) => (of_term(place as u64), ""),
        named => roles(words)
            .into_iter()
            .find(|(role, _, _)| *role == named)
            .map_or_else(|| ("paper".to_owned(), ""), |(_, colour, name)| (colour, name)),
    }
}

/// Returns the colour of a term. Consecutive terms have different colours.
pub(super) fn of_term(term: u64) -> String {
    format!("term{}", term % 6)
}
