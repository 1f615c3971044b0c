//! The bytes that a TCP socket has accepted and not sent, because its peer does not read. Left to
//! itself, Linux takes 4 MiB of them for each socket.

use std::io;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use tokio::net::TcpStream;

/// Makes the socket refuse writes while so many bytes are unsent (`TCP_NOTSENT_LOWAT`). Bytes that
/// wait for their acknowledgement don't count, so a distant peer gets its data as fast as before.
///
/// A write may still fill up the last packet, which has up to 64 KiB.
#[cfg(target_os = "linux")]
pub fn set_limit(socket: &TcpStream, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// The send buffer is the only limit here.
#[cfg(not(target_os = "linux"))]
pub fn set_limit(_socket: &TcpStream, _bytes: u32) -> io::Result<()> {
    Ok(())
}

/// The number of unsent bytes.
#[cfg(target_os = "linux")]
pub fn count(socket: &TcpStream) -> io::Result<usize> {
    use std::os::fd::AsRawFd as _;

    /// `SIOCOUTQNSD` of linux/sockios.h, which `libc` lacks with musl.
    const NOT_SENT: libc::Ioctl = 0x894B;
    let mut bytes: libc::c_int = 0;
    #[expect(unsafe_code, reason = "rustix has no `SIOCOUTQNSD`")]
    // SAFETY: The socket is open, and this request writes one `int`.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), NOT_SENT, &raw mut bytes) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(usize::try_from(bytes).unwrap_or(0))
}

/// They are not limited here, so they are not counted either.
#[cfg(not(target_os = "linux"))]
pub fn count(_socket: &TcpStream) -> io::Result<usize> {
    Ok(0)
}

/// Whether the unsent bytes are well below their limit, or a write would fail at once. If not, the
/// system reports the socket as writable when that has changed.
pub fn has_room(socket: &TcpStream) -> io::Result<bool> {
    let mut polled = [PollFd::new(socket, PollFlags::OUT)];
    let at_once = Timespec::default();
    Ok(retry_on_intr(|| poll(&mut polled, Some(&at_once)))? > 0)
}
