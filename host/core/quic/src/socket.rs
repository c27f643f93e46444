//! The UDP socket of an endpoint, with few system calls and few wake-ups.
//!
//! quinn's own socket waits until it can be read or written. The kernel reports after every sent datagram that it can
//! be written, which wakes a thread for nothing. This socket waits only for arriving datagrams. It waits for writing
//! only after a send has found the kernel's buffer full.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The most bytes that the kernel joins into one received message (GRO): the limit of an IP packet.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// A UDP socket that waits for writing only if necessary.
#[derive(Debug)]
pub(crate) struct Socket {
    io: AsyncFd<UdpSocket>,
    state: UdpSocketState,
    datagram_bytes_max: u16,
    /// The last send found no room in the kernel's buffer.
    is_full: AtomicBool,
}

impl Socket {
    /// Must be called on a tokio runtime.
    pub(crate) fn new(socket: UdpSocket, datagram_bytes_max: u16) -> io::Result<Arc<Self>> {
        socket.set_nonblocking(true)?;
        Ok(Arc::new(Self {
            state: UdpSocketState::new((&socket).into())?,
            io: register(socket, Interest::READABLE)?,
            datagram_bytes_max,
            is_full: AtomicBool::new(false),
        }))
    }
}

#[expect(
    deprecated,
    reason = "what replaces it is unsafe, for types whose descriptor can change; a `UdpSocket`'s cannot"
)]
fn register(socket: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    AsyncFd::with_interest(socket, interest)
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(WritablePoller {
            socket: self,
            awaited: None,
        })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let sent = self.state.send(self.io.get_ref().into(), transmit);
        if matches!(&sent, Err(error) if error.kind() == io::ErrorKind::WouldBlock) {
            self.is_full.store(true, Ordering::Relaxed);
        }
        sent
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut arrived = ready!(self.io.poll_read_ready(context))?;
            match self.state.recv(self.io.get_ref().into(), buffers, meta) {
                Ok(count) => {
                    // The kernel has no more datagrams, so asking again would be useless.
                    if count < buffers.len() {
                        arrived.clear_ready();
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => arrived.clear_ready(),
                // After an error quinn would close the endpoint, although the next datagram may arrive.
                Err(error) => {
                    tracing::debug!(%error, "a datagram could not be received");
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.get_ref().local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    /// quinn allocates 32 buffers for so many of the largest datagrams. The kernel joins up to 64, but only small ones.
    fn max_receive_segments(&self) -> usize {
        let fitting = MESSAGE_BYTES_MAX.div_ceil(self.datagram_bytes_max.into());
        self.state.gro_segments().min(fitting)
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// Waits for one connection until the kernel's buffer has room.
#[derive(Debug)]
struct WritablePoller {
    socket: Arc<Socket>,
    /// The same socket, registered for writing while a connection waits for that.
    awaited: Option<AsyncFd<UdpSocket>>,
}

impl UdpPoller for WritablePoller {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, awaited } = &mut *self;
        if awaited.is_none() {
            if !socket.is_full.load(Ordering::Relaxed) {
                return Poll::Ready(Ok(()));
            }
            let same = socket.io.get_ref().try_clone();
            *awaited = same
                .and_then(|same| register(same, Interest::WRITABLE))
                .inspect_err(|error| tracing::debug!(%error, "cannot wait for room to send"))
                .ok();
        }
        let Some(registered) = awaited else {
            // The process has no file descriptor left. An error would end the connection's task.
            context.waker().wake_by_ref();
            return Poll::Pending;
        };
        let _room = ready!(registered.poll_write_ready(context))?;
        *awaited = None;
        socket.is_full.store(false, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use quinn::udp::BATCH_SIZE;

    use super::*;

    /// The loopback device accepts everything at once, so the test only pretends that the buffer is full.
    #[tokio::test]
    async fn a_sender_that_found_the_buffer_full_is_woken_when_there_is_room() {
        let socket = Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap(), 6500).unwrap();
        let mut room = Arc::clone(&socket).create_io_poller();
        let mut writable = async || {
            let writable = poll_fn(|context| room.as_mut().poll_writable(context));
            let writable = tokio::time::timeout(Duration::from_secs(10), writable).await;
            writable.expect("there is room").unwrap();
        };
        writable().await;
        socket.is_full.store(true, Ordering::Relaxed);
        writable().await;
        assert!(!socket.is_full.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn a_receive_buffer_has_room_for_one_message() {
        let socket = Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap(), 6500).unwrap();
        let has_gro = socket.state.gro_segments() > 1;
        assert_eq!(socket.max_receive_segments(), if has_gro { 11 } else { 1 });
    }

    #[tokio::test]
    async fn datagrams_arrive_one_by_one_and_many_at_once() {
        let socket = Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap(), 6500).unwrap();
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        for count in [1, 1, 100, 1] {
            for _ in 0..count {
                sender
                    .send_to(&[7; 100], socket.local_addr().unwrap())
                    .unwrap();
            }
            let mut bytes = 0;
            while bytes < count * 100 {
                let mut memory = vec![vec![0; 64 << 10]; BATCH_SIZE];
                let mut buffers: Vec<_> = memory
                    .iter_mut()
                    .map(|part| IoSliceMut::new(part))
                    .collect();
                let mut meta = vec![RecvMeta::default(); BATCH_SIZE];
                let received =
                    poll_fn(|context| socket.poll_recv(context, &mut buffers, &mut meta));
                let received = tokio::time::timeout(Duration::from_secs(10), received).await;
                let received = received.expect("it has arrived").unwrap();
                bytes += meta[..received]
                    .iter()
                    .map(|datagram| datagram.len)
                    .sum::<usize>();
            }
            assert_eq!(bytes, count * 100);
        }
    }
}
