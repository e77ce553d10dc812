//! Formats nodes and values for sentences.

use serde_json::Value;

/// Returns a list such as "n1, n2 and n3".
pub(super) fn names(nodes: impl IntoIterator<Item = usize>) -> String {
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_unstable();
    nodes.dedup();
    let mut names: Vec<_> = nodes.iter().map(|node| format!("n{node}")).collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

/// Formats a value without JSON's punctuation.
pub(super) fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(plain).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// Returns the nodes with the verb that fits their number, or `None` without a node.
pub(super) fn subject(nodes: &[usize], singular: &str, plural: &str) -> Option<String> {
    let first = nodes.first()?;
    let verb = if nodes.iter().all(|node| node == first) { singular } else { plural };
    Some(format!("{} {verb}", names(nodes.iter().copied())))
}

/// Parses a node of a script: `2` or `n2`.
pub(super) fn node_number(word: &str) -> Option<usize> {
    word.trim_start_matches('n').parse().ok()
}
