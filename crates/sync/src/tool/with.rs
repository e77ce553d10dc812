//! `--with`: its options, the remedies for its errors, and the agent's side of the command line.

use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::quote::quote;
use netbelt_base::ssh::{self, Program};
use netbelt_cli::{Failure, Kind, OrFail, Output, signals};
use serde_json::json;
use tokio::time::timeout;

use super::args::{RemoteProgram, Run};
use super::errors::fail_if_skipped;
use super::event_output::EventPrinter;
use super::first_meeting::FirstMeeting;
use super::ignore_options::Scope;
use super::progress::Bar;
use super::remedies::of_sync;
use crate::engine::Notice;
use crate::peer::engine_thread::{Config, Event};
use crate::peer::with::{AGENT, Mismatch, Partner, PartnerError, PartnerOptions, Settings, Target, Terms, agent};

/// How long a command that has failed or was stopped waits for the agent, which also stops on its own.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn partner_of(
    run: &Run,
    target: &Target,
    config: &Config,
    is_once: bool,
    bar: &Bar,
    output: &Output,
) -> Result<Partner, Failure> {
    let settings = Settings::of(config, is_once, run.direction(), run.lines(&run.dir)?, run.history.into());
    let terms = Terms { progress: bar.for_partner(), ..FirstMeeting::of(run, target, output).terms() };
    let mut options = PartnerOptions {
        settings,
        terms,
        months: run.history.months(),
        resets_rules: run.rules.reset_rules,
        rules_for: None,
    };
    if !run.send_only {
        let rules = run.rules.clone();
        let dir = run.dir.clone();
        let direction = run.direction();
        let rules_for =
            move |other: &Path| rules.lines(&dir, Scope::Partner(other), direction).map_err(|why| why.to_string());
        options.rules_for = Some(Box::new(rules_for));
    }
    run.remote.partner(&run.dir, target, options, output).await
}

/// Returns the message for a backup whose command omits rules of the previous run.
pub(super) fn omitted_options(partner: &Partner) -> Option<String> {
    let options = Some(partner.findings().omitted_options.join(" ")).filter(|options| !options.is_empty())?;
    Some(format!(
        "the previous run had {}, which still applies: repeat it, or end it with --reset-rules",
        netbelt_base::escape::harmless(&options)
    ))
}

impl RemoteProgram {
    pub(super) async fn partner(
        &self,
        dir: &Path,
        target: &Target,
        options: PartnerOptions,
        output: &Output,
    ) -> Result<Partner, Failure> {
        let program = Program::new(AGENT.name, self.bring, self.remote_path.clone());
        let program = program.or_local(|| "--bring cannot read this program")?;
        let name = target.to_string();
        let output = output.clone();
        let on_warning = Arc::new(move |text: &str| {
            if output.is_json() {
                // A closed stdout must not stop the synchronisation.
                let _ = output.line(&json!({ "event": "warning", "with": name, "message": text }).to_string());
            } else {
                tracing::warn!("{name}: {text}");
            }
        });
        Partner::new(dir, target.clone(), program, options, on_warning).await.map_err(|error| failure(error, dir))
    }
}

/// Ends the connection. If `must_confirm` is true, succeeds only after the other side has closed its engine without an error.
pub(super) async fn close(partner: Partner, dir: &Path, must_confirm: bool) -> Result<(), Failure> {
    if must_confirm {
        return partner.close().await.map_err(|error| failure(error, dir));
    }
    if let Ok(Err(error @ PartnerError::Failed { .. })) = timeout(CLOSE_TIMEOUT, partner.close()).await {
        tracing::warn!("{}", netbelt_base::escape::harmless(&error.to_string()));
    }
    Ok(())
}

pub(super) fn failure(error: PartnerError, dir: &Path) -> Failure {
    let dir = dir.display();
    let anew = ". Mount its disk, or to fill it anew, run sync-peer";
    let (kind, remedy) = match error {
        PartnerError::Local(error) => return of_sync(error),
        PartnerError::Rules(_) => (Kind::Usage, String::new()),
        PartnerError::Ssh(ssh::Error::NoSsh) => (Kind::Local, ": install the OpenSSH client".to_owned()),
        PartnerError::Ssh(ssh::Error::Start(_)) => (Kind::Local, String::new()),
        PartnerError::Ssh(ssh::Error::Unreachable { .. }) | PartnerError::Lost { .. } => {
            (Kind::Unreachable, String::new())
        }
        PartnerError::Ssh(ssh::Error::NoAgent { .. }) => {
            (Kind::Peer, ": install it there, or add --bring or --remote-path".to_owned())
        }
        PartnerError::Ssh(ssh::Error::Version { .. }) => (Kind::Peer, ": add --bring".to_owned()),
        PartnerError::Ssh(ssh::Error::Failed { is_copy: true, .. }) => {
            (Kind::Peer, " (its C library may be too old: install sync-peer there)".to_owned())
        }
        PartnerError::Failed { code: Some(code), .. } if code == i32::from(Kind::No.code()) => {
            (Kind::No, String::new())
        }
        PartnerError::Ssh(ssh::Error::Failed { .. }) | PartnerError::Failed { .. } | PartnerError::Refused(_) => {
            (Kind::Peer, String::new())
        }
        PartnerError::Mismatch(ref mismatch) => match mismatch {
            Mismatch::GoneHere { folder, .. } => (Kind::Local, format!("{anew} init {dir} --folder '{folder}'")),
            Mismatch::GoneThere { id, .. } => (Kind::Peer, format!("{anew} untrust {dir} {id}")),
            Mismatch::Unusable { is_here, .. } => (if *is_here { Kind::Local } else { Kind::Peer }, String::new()),
            Mismatch::BothMissing { .. } => (Kind::Local, ": check the paths".to_owned()),
            Mismatch::OtherFolder { theirs, .. } => (
                Kind::Peer,
                format!(". Check the path, or to join that folder, run sync-peer init {dir} --folder '{theirs}'"),
            ),
            Mismatch::Unrelated { id, .. } => {
                (Kind::Peer, format!(". Check the path, or to join that folder, run sync-peer trust {dir} {id}"))
            }
            Mismatch::SameId { .. } => (Kind::Peer, ". For a copy, run sync-peer init --new-id there".to_owned()),
            Mismatch::Backup { .. } => {
                (Kind::Usage, ": use --send-only to update it, or restore --with to get files back".to_owned())
            }
            Mismatch::EmptySource { .. } => {
                (Kind::Local, format!(". Mount its disk, or run sync-peer restore {dir} . --with BACKUP"))
            }
            Mismatch::PartialSource { lacking, .. } => {
                (Kind::Local, format!(". If the files were deleted on purpose, add --yes-delete {lacking}"))
            }
            Mismatch::GoneBackup { path, .. } => (
                Kind::Peer,
                format!(". Mount its disk, or for a new disk, run sync-peer init {} there", quote(path.as_bytes())),
            ),
            Mismatch::Nested(..) => (Kind::Usage, ": choose a directory outside".to_owned()),
            Mismatch::Untrusted { .. } => (Kind::Peer, ": to renew the trust, run this command again".to_owned()),
        },
    };
    Failure::of(kind, error).remedy(remedy)
}

/// `sync-peer agent`.
pub(super) async fn serve(config: Config) -> Result<(), Failure> {
    if std::io::stdin().is_terminal() {
        return Err(Failure::usage("this command is the other end of --with, which starts it"));
    }
    // The caller reports each conflict itself.
    let on_event = |event: &Event<'_>| {
        if !matches!(event, Event::Notice(Notice::Conflict { .. })) {
            EventPrinter::default().print(event);
        }
    };
    fail_if_skipped(&agent::serve(config, on_event, &signals::stop_token()?).await.map_err(of_sync)?)
}
