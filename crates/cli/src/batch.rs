//! Joins the lines that are ready at once into one write.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use super::Failure;
use super::output::{BATCH_BYTES, Output};

pub struct Batch<'a> {
    output: &'a Output,
    bytes: RefCell<Vec<u8>>,
}

impl<'a> Batch<'a> {
    pub const fn new(output: &'a Output) -> Self {
        Self { output, bytes: RefCell::new(Vec::new()) }
    }

    /// Runs `work`, and flushes whenever it waits, and when it ends.
    pub async fn around<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let mut work = pin!(work);
        poll_fn(|context| {
            let result = work.as_mut().poll(context);
            self.flush().map_or_else(|failure| Poll::Ready(Err(failure)), |()| result)
        })
        .await
    }

    pub fn write(&self, bytes: &[u8]) -> Result<(), Failure> {
        if self.bytes.borrow().len() + bytes.len() < BATCH_BYTES {
            self.bytes.borrow_mut().extend_from_slice(bytes);
            return Ok(());
        }
        self.flush()?;
        self.output.bytes(bytes)
    }

    pub fn line(&self, mut line: String) -> Result<(), Failure> {
        line.push('\n');
        self.write(line.as_bytes())
    }

    pub fn flush(&self) -> Result<(), Failure> {
        let mut bytes = self.bytes.borrow_mut();
        let written = if bytes.is_empty() { Ok(()) } else { self.output.bytes(&bytes) };
        bytes.clear();
        written
    }
}
