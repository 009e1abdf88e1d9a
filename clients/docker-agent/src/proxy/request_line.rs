//! Unencoded characters in requests that people write manually: `curl 'http://d/images/json?filters={"label":["a"]}'`.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size of a read, in bytes
const READ_SIZE: usize = 4096;

/// A client's stream, with percent-encoding of characters in the first line that Docker accepts and HTTP's grammar
/// forbids
///
/// Limited to the first request of a connection, whose first line can be found without parsing the requests before it.
/// Clients that reuse connections encode the characters themselves.
#[derive(Debug)]
pub(super) struct EncodedRequestLine<S> {
    stream: S,
    /// The first line has been read
    is_complete: bool,
    /// Encoded bytes, and the offset of the first unread one
    buffer: (Vec<u8>, usize),
}

impl<S> EncodedRequestLine<S> {
    /// Returns a stream from which nothing has been read
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            is_complete: false,
            buffer: (Vec::new(), 0),
        }
    }

    /// Encodes received bytes into the buffer
    fn encode(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if !self.is_complete && needs_encoding(*byte) {
                self.buffer.0.extend_from_slice(format!("%{byte:02X}").as_bytes());
            } else {
                self.buffer.0.push(*byte);
            }
            self.is_complete |= *byte == b'\n';
        }
    }
}

fn needs_encoding(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

impl<S: AsyncRead + Unpin> AsyncRead for EncodedRequestLine<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (bytes, at) = &self.buffer;
        if bytes.len() == *at {
            if self.is_complete {
                self.buffer = (Vec::new(), 0);
                return Pin::new(&mut self.stream).poll_read(cx, buffer);
            }
            let mut piece = [0; READ_SIZE];
            let mut piece = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut piece))?;
            self.buffer = (Vec::with_capacity(piece.filled().len()), 0);
            self.encode(piece.filled());
        }
        let (bytes, at) = &mut self.buffer;
        let left = bytes.get(*at..).unwrap_or_default();
        let count = left.len().min(buffer.remaining());
        buffer.put_slice(left.get(..count).unwrap_or_default());
        *at += count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for EncodedRequestLine<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn encodes_only_the_first_line() {
        let mut sent = b"GET /a?f={\"x\":[\"<\xff>\"]} HTTP/1.1\r\nH: \"v\"\r\n\r\n".to_vec();
        sent.extend(vec![b'"'; 3 * READ_SIZE]);
        let mut expected = b"GET /a?f={%22x%22:[%22%3C%FF%3E%22]} HTTP/1.1\r\nH: \"v\"\r\n\r\n".to_vec();
        expected.extend(vec![b'"'; 3 * READ_SIZE]);
        for size in [1, 7, 100, 100_000] {
            let mut stream = EncodedRequestLine::new(sent.as_slice());
            let mut seen = Vec::new();
            let mut piece = vec![0; size];
            loop {
                match stream.read(&mut piece).await.unwrap() {
                    0 => break,
                    count => seen.extend_from_slice(&piece[..count]),
                }
            }
            assert!(seen == expected, "in reads of {size}");
        }
    }
}
