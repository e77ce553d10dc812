//! `sync-peer once --dry-run`.

use netbelt_sync::peer::paths::path_event;
use netbelt_sync::peer::preview::{Action, preview};
use netbelt_sync::peer::status::Amount;
use serde_json::json;

use super::args::Run;
use crate::command::{Failure, Output};
use crate::merge::RelPath;
use crate::tools::counted;

pub(super) fn dry_run(run: &Run, output: &Output) -> Result<(), Failure> {
    for dir in std::iter::once(&run.dir).chain(&run.more) {
        let actions = preview(dir, &run.rules.lines(), run.with.target.as_ref())?;
        let named = (!run.more.is_empty()).then(|| dir.display().to_string());
        let json = |(path, action): &(&RelPath, &Action)| {
            let bytes = if let Action::Send(bytes) = action { *bytes } else { None };
            let mut json = path_event("dry_run", path, json!({ "action": verb(**action), "bytes": bytes }));
            if let Some(dir) = &named {
                json["dir"] = dir.as_str().into();
            }
            json
        };
        let prefix = named.as_ref().map_or_else(String::new, |dir| format!("{dir}/"));
        output.results(&actions, json, |(path, action)| format!("{:<7}  {prefix}{path}", verb(**action)))?;
        let (mut sent, mut deleted) = (Amount::default(), 0);
        for action in actions.values() {
            match action {
                Action::Send(Some(size)) => sent.add_file(*size),
                Action::Delete => deleted += 1,
                Action::Send(None) | Action::Receive => {}
            }
        }
        let (dir, deleted) = (dir.display(), counted(deleted, "deletion"));
        tracing::info!("{dir} would send {sent}, and {deleted}. No peer was contacted, so its changes are unknown");
    }
    Ok(())
}

const fn verb(action: Action) -> &'static str {
    match action {
        Action::Send(_) => "send",
        Action::Delete => "delete",
        Action::Receive => "receive",
    }
}
