//! Runs a `netsim bully` script both in the model and in the script interpreter, and checks that both reach the same result.

use netbelt_protocols::bully::{Bully, Id, RoleName, Timer, invariants};
use netbelt_sim::bully::script::BullyScript;
use netbelt_sim::script::{Command, Script, Scripted};
use netbelt_sim::trace::Keep;
use stateright::Model;

use crate::bully_model::cluster::{Action, Scope};

/// Replays a script from `docs/scenarios` and returns the number of steps until the given property is violated. Only `elapse`, `fire` and
/// `deliver` commands count as steps. `drop` does not count, because the model loses a message by never delivering it.
pub(crate) fn replay(name: &str, scope: &Scope, property_name: &str) -> usize {
    let path = crate::in_repository("docs/scenarios").join(name).with_extension("netsim");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let property = scope.properties().into_iter().find(|property| property.name == property_name).unwrap();
    let mut state = scope.init_states().remove(0);
    let mut script = Script::<BullyScript>::new(Keep::Nothing);
    let mut steps = 0;
    for (number, line) in (1..).zip(text.lines()) {
        let Some(command) = Command::parse(line).unwrap_or_else(|what| panic!("{name}, line {number}: {what}")) else {
            continue;
        };
        script.run(number, line, &command).unwrap_or_else(|violation| panic!("{name}, line {number}: {violation}"));
        let matches_command = |action: &Action| match (&command, action) {
            (Command::Elapse(_, Some(node)), Action::Elapse(Id(id), Timer::Silence)) => *id == *node as u64,
            (Command::Fire(node, alarm), Action::Elapse(Id(id), timer)) => *id == *node as u64 && alarm.timer == *timer,
            (Command::Deliver(link, Some(kind), 1), Action::Deliver(envelope)) => {
                (envelope.from.0, envelope.to.0) == (link.from as u64, link.to as u64)
                    && BullyScript::is_called(&envelope.message, kind)
            }
            _ => false,
        };
        if !matches!(command, Command::Elapse(..) | Command::Fire(..) | Command::Deliver(..)) {
            continue;
        }
        let mut actions = Vec::new();
        scope.actions(&state, &mut actions);
        let action = actions.into_iter().find(matches_command);
        let action = action.unwrap_or_else(|| panic!("{name}, line {number}: the model has no such step: {line}"));
        state = scope.next_state(&state, action).expect("a step leads on");
        steps += 1;
        if !(property.condition)(scope, &state) {
            assert!(invariants::one_leader_a_term(script.nodes().machines()).is_err(), "the nodes have two, too");
            let is_leader = |machine: &&Bully| machine.role() == RoleName::Leader;
            assert_eq!(script.nodes().machines().filter(is_leader).count(), 2);
            return steps;
        }
    }
    panic!("{name} breaks nothing");
}
