//! A gRPC server that answers without any work, on one thread. It shows what the kernel, tokio, rustls and h2 cost raft-node at least.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Response};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use crate::Result;
use crate::grpc::{RANGE, message};
use crate::socket::acceptor_from_env;

/// The size of etcd's response header.
const HEADER_LEN: usize = 28;

/// Answers a read with `size` bytes, and any other call with a header.
pub(crate) async fn serve(addr: &str, size: usize) -> Result<()> {
    let listener = TcpListener::bind(addr).await?;
    let tls = acceptor_from_env()?;
    let responses = [0, size].map(|size| Bytes::from(message(&[(1, &vec![0; HEADER_LEN + size])])));
    loop {
        tokio::task::spawn_local(answer(listener.accept().await?.0, tls.clone(), responses.clone()));
    }
}

async fn answer(stream: TcpStream, tls: Option<TlsAcceptor>, [written, read]: [Bytes; 2]) -> Result<()> {
    stream.set_nodelay(true)?;
    let stream = match tls {
        Some(tls) => Either::Left(tls.accept(stream).await?),
        None => Either::Right(stream),
    };
    // Without vectored writes, h2 sends the frames of a small response in one system call.
    let mut connection = h2::server::handshake(Unvectored(stream)).await?;
    while let Some((request, mut respond)) = connection.accept().await.transpose()? {
        let response = if request.uri().path().ends_with(RANGE) { &read } else { &written };
        let head = Response::builder().header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        let mut body = respond.send_response(head.body(())?, false)?;
        body.send_data(response.clone(), false)?;
        let status = (HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"));
        body.send_trailers(HeaderMap::from_iter([status]))?;
    }
    Ok(())
}

struct Unvectored<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for Unvectored<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unvectored<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
