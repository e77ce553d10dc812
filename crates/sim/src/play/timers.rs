//! The election timers in the picture.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::time::Time;
use netbelt_wire::trace::event::What;

use super::playable::{Playable, Tick};
use super::words::node_number;
use crate::script::{Nodes, split};

/// Length of a timer that a script lets run out first, relative to the shortest other timer.
const HEAD_START: f64 = 0.6;

fn deadline<S: Playable>(nodes: &Nodes<S>, node: usize) -> Option<Time> {
    nodes.has(node).then(|| nodes.up(node))??.host.deadline(S::alarm(S::TIMER?.0)?.timer)
}

pub(super) fn deadlines<S: Playable>(nodes: &Nodes<S>) -> Vec<(usize, Time)> {
    nodes.numbers().into_iter().filter_map(|node| Some((node, deadline(nodes, node)?))).collect()
}

pub(super) fn remaining<S: Playable>(nodes: &Nodes<S>, node: usize) -> Option<Duration> {
    Some(deadline(nodes, node)?.since(nodes.node(node).now))
}

/// Returns the node whose election timer this command fires.
pub(super) fn fired<S: Playable>(command: &str, arguments: &str) -> Option<usize> {
    let (node, timer) = split(arguments)?;
    if command != "fire" {
        return None;
    }
    (timer.trim() == S::TIMER?.0).then(|| node_number(node))?
}

/// Returns the nodes whose timers have run out during `tick`, before which they had the `deadlines`.
pub(super) fn expired<S: Playable>(nodes: &Nodes<S>, deadlines: &[(usize, Time)], tick: &Tick<'_>) -> Vec<usize> {
    let has_received =
        |node| tick.moments.iter().any(|one| matches!(&one.what, What::Delivered(message) if message.to == node));
    let is_due =
        |(node, at): &&(usize, Time)| *at <= nodes.node(*node).now && !nodes.is_paused(*node) && !has_received(*node);
    let fired = if tick.is_refused() { None } else { fired::<S>(tick.command, tick.arguments) };
    deadlines.iter().filter(is_due).map(|(node, _)| *node).chain(fired).collect()
}

/// Returns the share of a circle for each timer. A script that times out the node `first` overrules the random timeouts.
pub(super) fn shares<S: Playable>(nodes: &Nodes<S>, first: Option<usize>) -> BTreeMap<usize, f64> {
    let share = |node| Some((node, remaining(nodes, node)?.div_duration_f64(S::TIMER?.1).min(1.0)));
    let mut shares: BTreeMap<_, _> = nodes.numbers().into_iter().filter_map(share).collect();
    let others = shares.iter().filter(|(node, _)| Some(**node) != first).map(|(_, share)| *share);
    if let Some((shortest, share)) = others.reduce(f64::min).zip(first.and_then(|node| shares.get_mut(&node))) {
        *share = share.min(HEAD_START * shortest);
    }
    shares
}
