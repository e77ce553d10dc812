//! `sync-peer once --dry-run`.

use std::path::Path;

use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Output};
use serde_json::json;

use super::args::Run;
use super::first_meeting::{FirstMeeting, warn_always};
use super::remedies::of_sync;
use super::{setup, with};
use crate::peer::compare::{Action, Where};
use crate::peer::engine_thread::Config;
use crate::peer::paths::path_event;
use crate::peer::preview::preview;
use crate::peer::status::Amount;
use crate::peer::with::PartnerError;

pub(super) async fn dry_run(run: &Run, output: &Output) -> Result<(), Failure> {
    let run = &Run { rules: run.rules.with_files()?, ..run.clone() };
    let dirs = || std::iter::once(&run.dir).chain(&run.more);
    for dir in dirs() {
        run.lines(dir).map(drop)?;
    }
    if let Some(target) = &run.with {
        let config = Config { yes_delete: run.yes_delete, ..setup::config(run.history.into()) };
        let mut partner = with::partner_of(run, target, &config, true, &Default::default(), output).await?;
        match partner.preview().await {
            Ok((meeting, is_first)) => {
                print(&meeting.actions, None, output)?;
                for text in partner.findings().warnings.iter().chain(&with::omitted_options(&partner)) {
                    warn_always(text, output);
                }
                let [here, there] = [Where::Here, Where::There].map(|at| total(&meeting.actions, at));
                tracing::info!("{} would get {here}; {target} would get {there}", run.dir.display());
                if let Some(why) = FirstMeeting::of(run, target, output).refusal(&meeting)
                    && is_first
                {
                    warn_always(&format!("without a terminal, this run is refused. {why}"), output);
                }
                let changes =
                    |file| format!("the rules in {file} change, and files that are no longer ignored are not listed");
                if let Some(file) = meeting.changed_rules() {
                    warn_always(&changes(file), output);
                }
                return Ok(());
            }
            Err(error @ PartnerError::Ssh(_)) if !run.send_only && !run.receive_only => {
                warn_always(&escape::harmless(&format!("{error}. Only the changes here are listed")), output);
            }
            Err(error) => return Err(with::failure(error, &run.dir)),
        }
    }
    for dir in dirs() {
        let actions = preview(dir, &run.lines(dir)?, run.direction(), run.with.as_ref()).map_err(of_sync)?;
        print(&actions, (!run.more.is_empty()).then_some(dir), output)?;
        let (verb, at) = if run.receive_only { ("get", Where::Here) } else { ("send", Where::There) };
        let dir = dir.display();
        let total = total(&actions, at);
        tracing::info!("{dir} would {verb} {total}. No peer was contacted, so its changes and deletions are unknown");
    }
    Ok(())
}

fn print(actions: &[Action], dir: Option<&Path>, output: &Output) -> Result<(), Failure> {
    let json = |action: &&Action| {
        let rest = json!({ "action": verb(action), "bytes": action.bytes(), "conflict": action.is_loss });
        let mut json = path_event("dry_run", &action.path, rest);
        if let Some(dir) = dir {
            json["dir"] = dir.to_string_lossy().into();
        }
        json
    };
    let prefix = dir.map_or_default(|dir| format!("{}/", dir.display()));
    output.results(actions, json, |action| {
        let remark = match action.at {
            _ if !action.is_loss => "",
            Where::Here => "  (over a change here)",
            Where::There => "  (over a change there)",
        };
        format!("{:<7}  {prefix}{}{remark}", verb(action), action.path)
    })
}

fn total(actions: &[Action], at: Where) -> String {
    let mut files = Amount::default();
    let mut deletions = 0;
    for action in actions.iter().filter(|action| action.at == at) {
        if let Some(bytes) = action.bytes() {
            files.add_file(bytes);
        }
        deletions += u64::from(action.entry.is_none());
    }
    format!("{files}, and {}", counted(deletions, "deletion"))
}

const fn verb(action: &Action) -> &'static str {
    match (action.at, &action.entry) {
        (Where::There, Some(_)) => "send",
        (Where::There, None) => "delete",
        (Where::Here, Some(_)) => "receive",
        (Where::Here, None) => "remove",
    }
}
