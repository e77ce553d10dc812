//! The driver that runs protocols with real I/O: sockets, the log on disk, and HTTP.
//!
//! 1. [`threads`]: starts threads without panicking at system limits;
//! 2. [`net`]: the task that owns a protocol machine, with its sockets and its log on disk;
//! 3. [`http`]: client requests, and peer connections on the same port;
//! 4. [`node`], [`service`]: the runtime of a cluster node, and a user's state machine on it;
//! 5. [`client`]: the clients of the store and of the DHT;
//! 6. [`datagram`], [`codec`]: UDP and framing as plain asynchronous code.

#[doc(hidden)]
pub mod atomic_file;
#[doc(hidden)]
pub mod backoff;
pub mod client;
pub mod codec;
pub mod datagram;
#[doc(hidden)]
pub mod duration;
#[doc(hidden)]
pub mod escape;
#[doc(hidden)]
pub mod file_lock;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod helpers;
pub mod http;
#[doc(hidden)]
pub mod line_reader;
pub mod net;
#[doc(hidden)]
pub mod node;
#[warn(missing_docs)]
pub mod service;
#[doc(hidden)]
pub mod ssh;
#[doc(hidden)]
pub mod stdio;
pub mod threads;
