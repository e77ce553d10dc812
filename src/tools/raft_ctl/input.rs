//! Keys, values and transactions from arguments, files and stdin.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use clap::builder::{OsStringValueParser, TypedValueParser};
use netbelt_base::{stdio, text, threads};
use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// The error for an oversized input reports its size. At most this many extra bytes are read to measure that size.
const MAX_COUNTED: u64 = 1 << 30;
/// The largest transaction fits, even if JSON escapes every byte as `\u0000`.
const MAX_TXN_JSON_BYTES: usize = 10 << 20;

pub(super) fn key() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|key| match key.len() {
        1..=MAX_KEY_BYTES => Ok(key),
        len => Err(format!("a key has 1 to {MAX_KEY_BYTES} bytes, and this one has {len}")),
    })
}

/// Returns `argument`, or the content of stdin for `-`.
pub(super) async fn value(argument: OsString) -> Result<Vec<u8>, Failure> {
    if argument == "-" { read(argument, "value", MAX_VALUE_BYTES).await } else { Ok(argument.into_vec()) }
}

/// Returns `argument` if it begins as a JSON object, or else the content of that file.
pub(super) async fn transaction(argument: OsString) -> Result<Vec<u8>, Failure> {
    if argument.as_bytes().trim_ascii_start().starts_with(b"{") {
        return Ok(argument.into_vec());
    }
    let bytes = read(argument, "transaction", MAX_TXN_JSON_BYTES).await?;
    let text = text::decode(&bytes).and_then(|text| String::from_utf8(text).map_err(io::Error::other));
    text.map(String::into_bytes).map_err(|error| Failure::of(Kind::Usage, error).context("the transaction is not JSON"))
}

/// Reads a file, or stdin for `-`. Uses another thread, so that the runtime's thread can still handle signals.
async fn read(path: OsString, what: &str, most: usize) -> Result<Vec<u8>, Failure> {
    let (name, kind) =
        if path == "-" { ("stdin".to_owned(), Kind::Usage) } else { (path.display().to_string(), Kind::Local) };
    let read = threads::blocking("input", move || {
        let mut from: Box<dyn Read> = if path == "-" { Box::new(stdio::stdin()) } else { Box::new(File::open(path)?) };
        let mut bytes = Vec::new();
        let is_too_large = from.by_ref().take(most as u64 + 1).read_to_end(&mut bytes)? > most;
        let rest = if is_too_large { io::copy(&mut from.take(MAX_COUNTED), &mut io::sink())? } else { 0 };
        io::Result::Ok((bytes, rest))
    });
    let (bytes, rest) =
        read.await.or_fail(kind).map_err(|failure| failure.context(format!("cannot read the {what} from {name}")))?;
    if bytes.len() > most {
        let more = if rest == MAX_COUNTED { "more than " } else { "" };
        let size = bytes.len() as u64 + rest;
        let message = format!("a {what} has at most {most} bytes ({} MiB), and {name} has {more}{size}", most >> 20);
        return Err(Failure::new(Kind::Peer, message)); // same exit code as a rejection by the node
    }
    Ok(bytes)
}
