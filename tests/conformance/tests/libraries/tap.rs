//! A TCP proxy between a program and a node that notes errors. Libraries hide many of them: they repeat a command, or
//! do without it.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// A client that has waited this long for a reply may have met its own timeout. The shortest defaults are 5 s.
pub(crate) const GIVES_UP_AFTER: Duration = Duration::from_secs(4);

/// How the errors begin that an election may cause.
const DELAYS: [&str; 3] = ["CLUSTERDOWN", "ERR timeout", "BUSY the leader changed"];

/// What has happened on the connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// Signs that an election has disturbed the client.
    pub(crate) delays: BTreeSet<String>,
    /// All other error replies.
    pub(crate) errors: BTreeSet<String>,
}

/// The proxy. Dropping it refuses new connections.
pub(crate) struct Tap {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    notes: Mutex<Notes>,
    stopping: AtomicBool,
}

/// Since when the client of a connection waits for a reply.
type Waiting = Mutex<Option<Instant>>;

impl Tap {
    /// Starts a proxy on a free port.
    pub(crate) fn before(node: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, shared) = (listener.local_addr()?, Arc::<Shared>::default());
        let tap = Self {
            address,
            shared: Arc::clone(&shared),
        };
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if shared.stopping.load(Ordering::SeqCst) {
                    break;
                }
                let shared = Arc::clone(&shared);
                thread::spawn(move || shared.connect(&client, node));
            }
        });
        Ok(tap)
    }

    /// What a library connects to.
    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    /// Notes a delay that the connections do not show.
    pub(crate) fn note_delay(&self, delay: String) {
        lock(&self.shared.notes).delays.insert(delay);
    }

    pub(crate) fn notes(&self) -> Notes {
        lock(&self.shared.notes).clone()
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(self.address);
    }
}

impl Shared {
    fn connect(&self, client: &TcpStream, node: SocketAddr) -> io::Result<()> {
        let (node, waiting) = (TcpStream::connect(node)?, Waiting::default());
        client.set_nodelay(true)?;
        node.set_nodelay(true)?;
        // Whichever way one side ends, the other one is told.
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = self.pass_replies(&node, client, &waiting);
                let _ = client.shutdown(Shutdown::Both);
            });
            let _ = pass_commands(client, &node, &waiting);
            if lock(&waiting).is_some_and(|since| since.elapsed() > GIVES_UP_AFTER) {
                let delay = "a client gave up waiting for a reply".to_owned();
                lock(&self.notes).delays.insert(delay);
            }
            node.shutdown(Shutdown::Write)
        })
    }

    fn pass_replies(
        &self,
        node: &TcpStream,
        mut client: &TcpStream,
        waiting: &Waiting,
    ) -> io::Result<()> {
        let (mut node, mut lines) = (BufReader::new(node), Vec::new());
        loop {
            let start = lines.len();
            if node.read_until(b'\n', &mut lines)? == 0 {
                return Ok(());
            }
            self.note(&lines[start..]);
            if node.buffer().is_empty() {
                *lock(waiting) = None;
                client.write_all(&lines)?;
                lines.clear();
            }
        }
    }

    /// No value of the programs has a line that begins like an error: with a minus and a code in capitals.
    fn note(&self, line: &[u8]) {
        let error = line.strip_prefix(b"-").map(str::from_utf8);
        let Some(Ok(error)) = error else { return };
        let code = error.split_once(' ').map_or("", |(code, _)| code);
        let mut notes = lock(&self.notes);
        if DELAYS.iter().any(|delay| error.starts_with(delay)) {
            notes.delays.insert(error.trim_end().to_owned());
        } else if code.len() >= 3 && code.bytes().all(|byte| byte.is_ascii_uppercase()) {
            notes.errors.insert(error.trim_end().to_owned());
        }
    }
}

fn pass_commands(
    mut client: &TcpStream,
    mut node: &TcpStream,
    waiting: &Waiting,
) -> io::Result<()> {
    let mut buffer = [0; 8192];
    while let length @ 1.. = client.read(&mut buffer)? {
        lock(waiting).get_or_insert_with(Instant::now);
        node.write_all(&buffer[..length])?;
    }
    Ok(())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
