//! Answers the requests of the page.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::catalogue::{catalogue, has_bug};
use super::course;
use super::playable::Playable;
use super::run::{Shape, shape};
use super::tape::Tape;
use super::view::view;
use crate::bully::script::BullyScript;
use crate::kademlia::script::DhtScript;
use crate::raft::script::RaftScript;
use crate::replica::script::ReplicaScript;
use crate::script::LONGEST_ELAPSE;

const MAX_SCRIPT_BYTES: usize = 32 << 10;
/// Room for the lines that saving adds, so that every saved script can be opened.
const SAVING_BYTES: usize = 256;
const MAX_LINE_BYTES: usize = 256;
/// Number of pages whose runs are cached.
const MAX_TABS: usize = 8;
/// Time within which Forward looks for an event after the end of the script.
const LOOK_AHEAD_MS: u64 = 10_000;
/// A position after the end of every script. JavaScript represents it exactly.
pub(super) const END: u64 = 1 << 52;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    Catalogue,
    Play(Play),
}

#[derive(Deserialize, Serialize)]
struct Play {
    setup: Setup,
    script: String,
    at: u64,
    action: Action,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
struct Setup {
    /// A random number that identifies the page.
    tab: u32,
    protocol: String,
    bug: Option<String>,
    /// The name of the scene. In the course, it selects the buttons and the goal.
    scene: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Show,
    Forward,
    Back,
    /// Lets at most this many milliseconds pass.
    Pass(u64),
    /// Replaces the rest of the script by these lines.
    Lines(String),
    Save,
}

/// Answers with the `Tape` of one page.
type Deck = Box<dyn FnMut(Play) -> Result<Value, String> + Send>;

#[derive(Default)]
pub struct Player {
    /// The most recently used comes last.
    tabs: Vec<(Setup, Deck)>,
    choose_bug: Option<fn(&str)>,
}

impl Player {
    /// Creates a player that can break rules. `choose` activates a known bug, or none for an empty name.
    pub fn with_bugs(choose: fn(&str)) -> Self {
        Self { tabs: Vec::new(), choose_bug: Some(choose) }
    }

    /// Returns the result, an `error`, or in `again` the request with which a long replay continues.
    pub fn answer(&mut self, request: &[u8]) -> Value {
        let answer = match serde_json::from_slice(request) {
            Ok(Request::Catalogue) => Ok(catalogue(self.choose_bug.is_some())),
            Ok(Request::Play(play)) => self.play(play),
            Err(error) => Err(format!("The request is invalid: {error}.")),
        };
        answer.unwrap_or_else(|error| json!({ "error": error }))
    }

    fn play(&mut self, play: Play) -> Result<Value, String> {
        match (play.setup.bug.as_deref(), self.choose_bug) {
            (Some(bug), _) if !has_bug(bug) => return Err(format!("There is no bug called '{bug}'.")),
            (Some(_), None) => {
                return Err("This run needs a bug that the server lacks. Choose a scene under “Break a rule”, and open it there."
                    .to_owned());
            }
            (bug, Some(choose)) => choose(bug.unwrap_or_default()),
            (None, None) => {}
        }
        let cached = self.tabs.extract_if(.., |(setup, _)| setup.tab == play.setup.tab).next();
        let deck = match (cached, play.setup.protocol.as_str()) {
            (Some((setup, deck)), _) if setup == play.setup => deck,
            (_, "raft") => deck::<RaftScript>(),
            (_, "bully") => deck::<BullyScript>(),
            (_, "replica") => deck::<ReplicaScript>(),
            (_, "dht") => deck::<DhtScript>(),
            (_, other) => return Err(format!("The page plays raft, bully, replica and dht, but not '{other}'.")),
        };
        self.tabs.drain(..self.tabs.len().saturating_sub(MAX_TABS - 1));
        self.tabs.push_mut((play.setup.clone(), deck)).1(play)
    }
}

fn deck<S: Playable + 'static>() -> Deck
where
    Tape<S>: Send,
{
    let mut tape = Tape::<S>::new();
    Box::new(move |play| act(&mut tape, play))
}

fn act<S: Playable>(tape: &mut Tape<S>, play: Play) -> Result<Value, String> {
    let again =
        |tape: &Tape<S>, play| Ok(json!({ "again": { "play": play }, "time_ms": tape.run.script.nodes().time_ms() }));
    tape.load(within(MAX_SCRIPT_BYTES + SAVING_BYTES, lines_of(&play.script).collect())?);
    if !tape.seek(play.at.saturating_sub(matches!(play.action, Action::Back).into()).max(1))? {
        return again(tape, play);
    }
    let place = tape.run.place;
    let is_at_end = tape.run.is_at_end(&tape.lines);
    let rules = play.setup.scene.as_deref().and_then(course::rules);
    let at = match play.action {
        _ if place.at == 0 => return Err("The script has no commands. Start it with 'nodes COUNT'.".to_owned()),
        Action::Save => return Ok(json!({ "saved": saved(tape, &play.setup) })),
        Action::Back => place.stop,
        Action::Show => place.at,
        _ if tape.run.violation.is_some() => place.at,
        Action::Forward if is_at_end => {
            extend(tape, LOOK_AHEAD_MS)?;
            tape.step()?;
            tape.load(tape.run.played(&tape.lines));
            END
        }
        Action::Forward => tape.step().map(|()| tape.run.place.at)?,
        Action::Pass(ms) if is_at_end => {
            extend(tape, ms)?;
            if let Some(goal) = rules.and_then(|rules| rules.goal) {
                tape.end_when(|run| goal.is_reached(run))?;
            }
            END
        }
        Action::Pass(ms) => place.at + ms.min(tape.run.flow(&tape.lines).unwrap_or(0)),
        Action::Lines(ref added) => {
            tape.load(within(
                MAX_SCRIPT_BYTES,
                tape.run.played(&tape.lines).into_iter().chain(lines_of(added)).collect(),
            )?);
            END
        }
    };
    if tape.seek(at)? {
        Ok(view(tape, rules))
    } else {
        again(tape, Play { script: tape.lines.join("\n"), at, action: Action::Show, ..play })
    }
}

fn lines_of(text: &str) -> impl Iterator<Item = String> {
    text.trim_end().lines().map(|line| line.trim().to_owned())
}

fn within(max_bytes: usize, lines: Vec<String>) -> Result<Vec<String>, String> {
    if let Some(place) = lines.iter().position(|line| line.len() > MAX_LINE_BYTES) {
        return Err(format!("Line {} of the script is longer than {MAX_LINE_BYTES} bytes.", place + 1));
    }
    if lines.iter().map(|line| line.len() + 1).sum::<usize>() > max_bytes {
        return Err(format!("The page plays scripts of at most {} KiB. Run this one with netsim.", max_bytes >> 10));
    }
    Ok(lines)
}

/// Adds time to the script. A final `pass` grows, so that an hour takes one line.
fn extend<S: Playable>(tape: &mut Tape<S>, ms: u64) -> Result<(), String> {
    let mut lines = tape.lines.clone();
    let longest = LONGEST_ELAPSE.as_millis() as u64;
    let mut ms = ms.clamp(1, longest);
    if let Some(Shape::Pass(earlier)) = lines.last().map(|line| shape::<S>(line))
        && earlier + ms <= longest
    {
        lines.pop();
        ms += earlier;
    }
    lines.push(format!("pass {ms}"));
    tape.load(within(MAX_SCRIPT_BYTES, lines)?);
    Ok(())
}

/// Returns the commands up to the current position, between the command line that replays them and their hash.
fn saved<S: Playable>(tape: &Tape<S>, Setup { protocol, bug, .. }: &Setup) -> String {
    let variable = bug.as_ref().map_or_default(|bug| format!("NETBELT_MUTANT={bug} "));
    let mut lines = tape.run.played(&tape.lines);
    lines.retain(|line| shape::<S>(line) != Shape::Silent);
    if bug.is_some() {
        lines.insert(0, "# Only the HTML file and a build with the feature mutants have this bug.".to_owned());
    }
    format!(
        "# {variable}netsim {protocol} --script FILE\n{}\nhash {}\n",
        lines.join("\n"),
        tape.run.script.nodes().hash()
    )
}
