//! Runs `netsim` scripts and checks their `expect` lines. The scripts are examples from the docs and scenarios from the literature.

use netbelt_sim::bully::script::BullyScript;
use netbelt_sim::raft::script::RaftScript;
use netbelt_sim::replica::script::ReplicaScript;
use netbelt_sim::script::{Answer, Command, Refusal, Script, Scripted};
use netbelt_sim::trace::Keep;

/// Directory of the scenario scripts, relative to the repository's root.
pub(crate) const SCENARIOS: &str = "crates/sim/tests/protocols/simulation/scripts";

#[test]
fn all_scenario_scripts_pass() {
    assert!(play_all::<RaftScript>(SCENARIOS, "") >= 8, "the scenarios are there");
}

#[test]
fn all_scripts_in_docs_pass() {
    assert!(play_all::<RaftScript>("docs/scenarios", "raft-") >= 4, "Raft's pictures are there");
    assert!(play_all::<BullyScript>("docs/scenarios", "bully-") >= 8, "Bully's are, the failures beside their cures");
    assert!(
        play_all::<ReplicaScript>("docs/scenarios", "replica-") >= 23,
        "and those of what replicas lose, with their cures"
    );
}

/// Runs every script in `dir` whose name starts with `prefix`, and returns the number of scripts.
fn play_all<S: Scripted>(dir: &str, prefix: &str) -> usize {
    let dir = crate::in_repository(dir);
    let names = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.filter(|name| name.starts_with(prefix) && name.ends_with(".netsim")).collect();
    names.sort();
    for name in &names {
        let text = std::fs::read_to_string(dir.join(name)).unwrap();
        let facts = play::<S>(&text).unwrap_or_else(|what| panic!("{name}: {what}"));
        assert!(facts >= 3, "{name} says little: {facts} facts");
    }
    names.len()
}

/// Runs a script and returns its number of checks. Each field of an `expect` line is a check, and so is each `# refused` comment.
pub(crate) fn play<S: Scripted>(text: &str) -> Result<usize, String> {
    let mut script = Script::<S>::new(Keep::Moments);
    let mut facts = 0;
    for (number, line) in (1..).zip(text.lines()) {
        let wrong = |what: String| format!("line {number}, {line:?}: {what}");
        let Some(command) = Command::parse(line).map_err(wrong)? else { continue };
        let answer = script.run(number, line, &command).map_err(|violation| wrong(violation.to_string()))?;
        let refused = matches!(answer, Answer::Refused(Refusal::NotNow(_) | Refusal::NotLeader { .. }));
        if refused != line.contains("# refused") {
            return Err(wrong(format!("it came to {answer:?}")));
        }
        match (&command, answer) {
            (_, Answer::Refused(Refusal::Mistake(what))) => return Err(wrong(what)),
            (_, Answer::Refused(_)) => facts += 1,
            (_, Answer::Moved(0)) => return Err(wrong("no message was there".to_owned())),
            (_, Answer::Unmet(unmet)) => return Err(wrong(format!("{unmet:?}"))),
            (Command::Expect(_, fields), _) => facts += fields.len(),
            _ => {}
        }
    }
    Ok(facts)
}
