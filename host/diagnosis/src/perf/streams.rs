//! The TCP connections of a measurement. All functions block.
//!
//! Each begins with the token and a letter. After `d` the server sends a stream. After `e` it returns each byte, and
//! after the byte `u` it discards the rest. The client ends a connection with a reset.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use api::Speed;
use socket2::SockRef;
use sys::TcpProgress;

/// Secret of one measurement
pub(super) type Token = [u8; 16];

/// Time limit for a connection, and for each reply
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// Duration of the round trips
const ROUND_TRIPS: Duration = Duration::from_millis(500);

/// Time after which a blocked call looks at the clock
const TICK: Duration = Duration::from_millis(50);

const BLOCK: usize = 128 << 10;

const DOWN: u8 = b'd';
const ECHO: u8 = b'e';
const UP: u8 = b'u';

/// Measures the path to a server; each stream takes this time
pub(super) fn measure(server: SocketAddr, token: Token, lasts: Duration) -> io::Result<Speed> {
    let open = |letter: u8| {
        let mut stream = TcpStream::connect_timeout(&server, PATIENCE)?;
        prepare(&stream)?;
        stream.write_all(&[&token[..], &[letter]].concat())?;
        io::Result::Ok(stream)
    };
    let per_second = |bytes: u64, begun: Instant| (8.0 * bytes as f64 / begun.elapsed().as_secs_f64()) as u64;

    let mut stream = open(DOWN)?;
    read_byte(&mut stream)?;
    let begun = Instant::now();
    let received_bits_per_s = per_second(receive(&mut stream, begun + lasts)?, begun);
    drop(stream);

    // After a stream, so that the path has what it gets under load: flows, a direct connection, the accelerator.
    let mut stream = open(ECHO)?;
    let (mut rtts, begun) = (Vec::new(), Instant::now());
    while rtts.is_empty() || begun.elapsed() < ROUND_TRIPS {
        let sent = Instant::now();
        stream.write_all(&[ECHO])?;
        read_byte(&mut stream)?;
        rtts.push(sent.elapsed());
    }
    rtts.sort_unstable();

    let (before, begun) = (TcpProgress::of(&stream)?, Instant::now());
    send(&mut stream, begun + lasts)?;
    let after = TcpProgress::of(&stream)?;
    let segments = after.segments.wrapping_sub(before.segments).max(1);
    let retransmitted = after.retransmitted.wrapping_sub(before.retransmitted);
    Ok(Speed {
        rtt_us: rtts[rtts.len() / 2].as_micros() as u64,
        sent_bits_per_s: per_second(after.acknowledged - before.acknowledged, begun),
        received_bits_per_s,
        retransmitted_ppm: (1e6 * f64::from(retransmitted) / f64::from(segments)) as u32,
    })
}

/// Serves one connection of a client whose streams take this time
pub(super) fn serve(mut stream: TcpStream, token: Token, lasts: Duration) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    prepare(&stream)?;
    let deadline = Instant::now() + ROUND_TRIPS + lasts + PATIENCE;
    let mut first = Token::default();
    stream.read_exact(&mut first)?;
    if first != token {
        return Err(ErrorKind::PermissionDenied.into());
    }
    if read_byte(&mut stream)? == DOWN {
        return send(&mut stream, deadline);
    }
    while Instant::now() < deadline && read_byte(&mut stream)? == ECHO {
        stream.write_all(&[ECHO])?;
    }
    receive(&mut stream, deadline).map(drop)
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(TICK))?;
    // Otherwise the rest of a stream would compete with the next one.
    SockRef::from(stream).set_linger(Some(Duration::ZERO))
}

fn read_byte(stream: &mut TcpStream) -> io::Result<u8> {
    let mut byte = [0];
    match stream.read_exact(&mut byte) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
        read => read.map(|()| byte[0]),
    }
}

fn send(stream: &mut TcpStream, until: Instant) -> io::Result<()> {
    let block = vec![UP; BLOCK];
    repeat(until, || stream.write(&block)).map(drop)
}

fn receive(stream: &mut TcpStream, until: Instant) -> io::Result<u64> {
    stream.set_read_timeout(Some(TICK))?;
    let mut block = vec![0; BLOCK];
    repeat(until, || stream.read(&mut block))
}

/// Returns the number of bytes that the calls have moved
fn repeat(until: Instant, mut call: impl FnMut() -> io::Result<usize>) -> io::Result<u64> {
    let mut bytes = 0;
    while Instant::now() < until {
        match call() {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(moved) => bytes += moved as u64,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn measure_with(token: Token) -> io::Result<Speed> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, lasts) = (listener.local_addr()?, Duration::from_millis(200));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take(2) {
                let _ends_with_a_reset = serve(stream, [7; 16], lasts);
            }
        });
        measure(address, token, lasts)
    }

    #[test]
    fn serves_only_the_client_with_the_token() {
        let speed = measure_with([7; 16]).unwrap();
        assert!(
            speed.sent_bits_per_s > 0 && speed.received_bits_per_s > 0,
            "{speed:?}"
        );
        assert_eq!(
            measure_with([8; 16]).unwrap_err().kind(),
            ErrorKind::ConnectionReset
        );
    }
}
