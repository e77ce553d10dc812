//! `replica-node rejected DIR`: prints the writes that a node has rolled back.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use netbelt_base::escape;
use netbelt_cli::{Failure, OrFail, Output};
use netbelt_node::identity::data_dir;
use netbelt_node::replica::api::rejected::RejectedFiles;
use serde_json::Value;

use super::args::NAME;
use crate::tools::node::data_dir_failure;

/// Print the writes that a node rolled back because its leader did not have them
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The node can be running. Each write is a line of DIR/rejected/TERM-OFFSET.jsonl, and\n\
    --json prints these lines. The exit code is 0 even if there are no such writes.\n\n\
    Examples:\n  \
    replica-node rejected node-1.replica\n  \
    replica-node rejected node-1.replica --json |\n    \
    jq -r 'select(.acknowledged) | .key'")]
pub(super) struct Options {
    /// Data directory of the node
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Maximum number of characters of a value that the table shows.
const VALUE_WIDTH: usize = 60;

pub(super) fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    data_dir::owner(&options.dir, NAME).map_err(data_dir_failure)?;
    let reading = |path: &Path| format!("cannot read {}", path.display());
    let files = RejectedFiles::of(&options.dir).files().or_local(|| reading(&options.dir))?;
    let mut is_first = true;
    for file in files {
        let lines = BufReader::new(File::open(&file).or_local(|| reading(&file))?).lines();
        for line in lines {
            let line = line.or_local(|| reading(&file))?;
            if output.is_json() {
                output.line(&line)?;
                continue;
            }
            if std::mem::take(&mut is_first) {
                output.line(&format!("{:>6} {:>9} {:<12} {:<24} VALUE", "TERM", "OFFSET", "ACKNOWLEDGED", "KEY"))?;
            }
            output.line(&row(&line, &file))?;
        }
    }
    if is_first && !output.is_json() {
        tracing::info!("there are no rejected writes");
    }
    Ok(())
}

fn row(line: &str, file: &Path) -> String {
    let write: Value = serde_json::from_str(line).unwrap_or_default();
    if write["complete"] == false {
        return format!(
            "{}: {}",
            file.display(),
            escape::escaped(write["note"].as_str().unwrap_or("the file is not complete"))
        );
    }
    let number = |name: &str| write[name].as_u64().map_or("-".to_owned(), |number| number.to_string());
    let acknowledged = match write["acknowledged"] {
        Value::Bool(true) => "yes",
        Value::Bool(false) => "no",
        _ => "unknown",
    };
    let key = escape::escaped(write["key"].as_str().unwrap_or("-"));
    let value = if write["deleted"] == true { "(deleted)".to_owned() } else { write["value"].to_string() };
    let mut shown: String = escape::escaped(&value).chars().take(VALUE_WIDTH).collect();
    if shown.len() < value.len() {
        shown.push_str("...");
    }
    format!("{:>6} {:>9} {acknowledged:<12} {key:<24} {shown}", number("term"), number("offset"))
}
