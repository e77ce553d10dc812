//! The released form of this crate, in which a failure is a kind and a text.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, StdoutLock};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
pub use netbelt_base::stdio;
use serde::Serialize;

pub use crate::failure::Kind;
use crate::measure::{Measured, Period};
use crate::signals::Signals;
pub use crate::{COMMON_OPTIONS, Common, address, args, bar, closed, escape, events, origin};

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub kind: Kind,
    pub message: String,
}

impl Failure {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Kind::Usage, message)
    }

    pub fn local(message: impl Into<String>) -> Self {
        Self::new(Kind::Local, message)
    }

    fn chained(self) -> crate::Failure {
        crate::Failure::new(self.kind, self.message)
    }
}

fn flat<T>(result: Result<T, crate::Failure>) -> Result<T, Failure> {
    result.map_err(|failure| Failure::new(failure.kind, failure.to_string()))
}

#[derive(Clone, Debug)]
pub struct Output(crate::Output);

impl Output {
    pub const fn new(json: bool) -> Self {
        Self(crate::Output::new(json))
    }

    #[must_use]
    pub const fn beside(&self, quiet: bool) -> Self {
        Self(self.0.beside(quiet))
    }

    pub const fn stream(&self) -> output::Stream {
        self.0.stream()
    }

    pub const fn is_json(&self) -> bool {
        self.0.is_json()
    }

    pub fn result(&self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        flat(self.0.result(json, text))
    }

    pub fn results<R>(
        &self,
        results: impl IntoIterator<Item = R>,
        json: impl Fn(&R) -> serde_json::Value,
        text: impl Fn(&R) -> String,
    ) -> Result<(), Failure> {
        flat(self.0.results(results, json, text))
    }

    pub fn line(&self, line: &str) -> Result<(), Failure> {
        flat(self.0.line(line))
    }

    pub fn bytes(&self, bytes: &[u8]) -> Result<(), Failure> {
        flat(self.0.bytes(bytes))
    }

    pub fn write_with(
        &self,
        write: impl FnOnce(&mut stdio::Blocking<StdoutLock<'_>>) -> io::Result<()>,
    ) -> Result<(), Failure> {
        flat(self.0.write_with(write))
    }

    #[deprecated = "use `write_with`, which also waits for a non-blocking stdout"]
    pub fn raw(&self, write: impl FnOnce(&mut StdoutLock<'_>) -> io::Result<()>) -> Result<(), Failure> {
        self.write_with(|stdout| write(&mut stdout.0))
    }
}

pub trait Tool: Parser {
    const NAME: &'static str;
    const TAKES_ALL_FILES: bool = true;

    fn tip(_option: &str) -> Option<&'static str> {
        None
    }

    fn complete(arguments: Vec<OsString>) -> Vec<OsString> {
        arguments
    }

    fn common(&self) -> &Common;

    fn run(self, output: &Output) -> impl Future<Output = Result<(), Failure>>;
}

impl<T: crate::Tool> Tool for T {
    const NAME: &'static str = <T as crate::Tool>::NAME;
    const TAKES_ALL_FILES: bool = <T as crate::Tool>::TAKES_ALL_FILES;

    fn tip(option: &str) -> Option<&'static str> {
        <T as crate::Tool>::tip(option)
    }

    fn complete(arguments: Vec<OsString>) -> Vec<OsString> {
        <T as crate::Tool>::complete(arguments)
    }

    fn common(&self) -> &Common {
        crate::Tool::common(self)
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        flat(crate::Tool::run(self, &output.0).await)
    }
}

pub fn main<T: Tool>() -> ExitCode {
    let traits = crate::Traits {
        name: T::NAME,
        takes_all_files: T::TAKES_ALL_FILES,
        log_overrides: "",
        is_ours: false,
        tip: T::tip,
        complete: T::complete,
        common: T::common,
        has_plain_log: |_| false,
    };
    crate::main_with(&traits, |runtime, tool, output| {
        runtime.block_on(tool.run(&Output(output))).map_err(Failure::chained)
    })
}

impl Signals {
    pub fn new() -> Result<Self, Failure> {
        flat(Self::install())
    }

    pub fn patient() -> Result<Self, Failure> {
        flat(Self::with_exit_after(3))
    }
}

impl Period {
    pub async fn measure(
        &self,
        unit: &str,
        output: &Output,
        start: impl FnOnce(),
        done: impl Fn() -> u64,
    ) -> Result<Measured, Failure> {
        self.measure_in_rows(unit, output, start, done, None, |_| Ok(())).await
    }

    pub async fn measure_in_rows(
        &self,
        unit: &str,
        output: &Output,
        start: impl FnOnce(),
        done: impl Fn() -> u64,
        every: Option<Duration>,
        mut row: impl FnMut(f64) -> Result<(), Failure>,
    ) -> Result<Measured, Failure> {
        flat(self.run(unit, &output.0, start, done, every, move |seconds| row(seconds).map_err(Failure::chained)).await)
    }
}

pub mod failure {
    pub use super::{Failure, Kind};
}

pub mod output {
    pub use super::Output;
    pub use crate::output::Stream;
}

pub mod measure {
    pub use crate::measure::*;
}

pub mod ready {
    use super::{Display, Failure, Output, Path, Serialize, flat};
    pub use crate::ready::*;

    pub fn announce(
        output: &Output,
        tool: &str,
        id: Option<impl Serialize + Display>,
        addr: impl Serialize + Display,
        ready_file: Option<&Path>,
    ) -> Result<(), Failure> {
        flat(crate::ready::announce(&output.0, tool, id, addr, ready_file))
    }
}

pub mod signals {
    use super::{Failure, flat};
    use crate::signals;
    pub use crate::signals::{Signal, Signals, end};

    pub fn stop_token() -> Result<tokio_util::sync::CancellationToken, Failure> {
        flat(signals::stop_token())
    }

    pub async fn interruptible<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        flat(signals::interruptible(async { command.await.map_err(Failure::chained) }).await)
    }
}
