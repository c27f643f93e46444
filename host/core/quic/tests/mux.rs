//! Requests and their answers on one stream, over loopback.

use std::time::Duration;

use hostd_pki::{CertificateAuthority, Credentials};
use hostd_protocol::codec::decode;
use hostd_quic::{Ended, FrameStream, Mux, MuxConfig, Profile, connect};
use quinn::{Connection, Endpoint};
use tempfile::TempDir;
use tokio::time::{Instant, timeout};

const FRAME_BYTES_MAX: usize = 1 << 20;

/// The asking and the answering side of a connection.
struct Pair {
    asks: Connection,
    answers: Connection,
    /// Closing them would end the connection.
    _endpoints: [Endpoint; 2],
}

impl Pair {
    async fn new() -> Self {
        let pki = TempDir::new().unwrap();
        let authority = CertificateAuthority::init(pki.path()).unwrap();
        authority.issue_node(1).unwrap();
        let node = Credentials::from_dir_node(pki.path(), 1).unwrap();
        let admin = Credentials::from_dir_client(pki.path(), "admin").unwrap();
        let any = "127.0.0.1:0".parse().unwrap();
        let config = hostd_quic::server_config(node.server_config().unwrap());
        let server = hostd_quic::bind(any, Some(config)).unwrap();
        let client = hostd_quic::bind(any, None).unwrap();
        let config = hostd_quic::client_config(admin.client_config().unwrap(), Profile::Client);
        let (asks, answers) = tokio::join!(
            connect(&client, config, server.local_addr().unwrap()),
            async { server.accept().await.unwrap().await.unwrap() }
        );
        Self {
            asks: asks.unwrap(),
            answers,
            _endpoints: [client, server],
        }
    }

    async fn mux(&self) -> Mux<u64> {
        let stream = FrameStream::open(&self.asks, FRAME_BYTES_MAX).await;
        let config = MuxConfig {
            decode,
            backlog_bytes_max: 1 << 20,
            last_words: Duration::ZERO,
        };
        Mux::new(self.asks.clone(), stream.unwrap(), config)
    }

    /// The other end of the stream. It is there once something was sent.
    async fn answering(&self) -> FrameStream {
        let halves = self.answers.accept_bi().await.unwrap();
        FrameStream::new(halves, FRAME_BYTES_MAX)
    }
}

#[tokio::test]
async fn each_caller_gets_its_own_answer_in_whatever_order_they_come() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let asked = [1u64, 2, 3, 4].map(|asked| mux.send(|id| (id, asked)).unwrap());
    let mut stream = pair.answering().await;
    let mut requests = Vec::new();
    for _ in 0..4 {
        requests.push(stream.read::<(u64, u64)>().await.unwrap());
    }
    let [first, second, third, fourth] = asked;
    // Its answer is ignored.
    drop(third);
    for (id, asked) in requests.into_iter().rev() {
        stream.write(&(id, asked * 10)).await.unwrap();
    }
    assert_eq!(first.await, Ok(10));
    assert_eq!(second.await, Ok(20));
    assert_eq!(fourth.await, Ok(40));
    assert_eq!(mux.silent_for(), Duration::ZERO);
}

#[tokio::test]
async fn callers_learn_that_the_stream_has_ended() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let asked = mux.send(|id| (id, 1u64)).unwrap();
    drop(pair.answering().await);
    assert!(matches!(asked.await, Err(Ended::Lost(_))));
    assert!(!mux.is_up() && mux.send(|id| (id, 2u64)).is_err());
    assert!(pair.asks.close_reason().is_some());
}

#[tokio::test]
async fn a_side_that_reads_nothing_gets_no_more_than_the_limit() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let large = "x".repeat(500_000);
    let mut asked = Vec::new();
    while let Ok(pending) = mux.send(|id| (id, &large)) {
        asked.push(pending);
        assert!(asked.len() < 100, "nothing limits it");
        tokio::task::yield_now().await;
    }
    assert!(mux.is_up());
}

#[tokio::test]
async fn each_request_has_its_own_deadline_and_can_be_answered_after_it() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let [mut patient, mut first, mut second] = [(); 3].map(|()| mux.send(|id| id).unwrap());
    let begun = Instant::now();
    let patient = tokio::spawn(async move { patient.until(begun + Duration::from_hours(1)).await });
    // The timer is set for the latest deadline first.
    let mut stream = pair.answering().await;
    let [soon, later] = [10, 30].map(|ms| Instant::now() + Duration::from_millis(ms));
    let both = async { tokio::join!(second.until(later), first.until(soon)) };
    assert_eq!(
        timeout(Duration::from_secs(30), both).await,
        Ok((None, None))
    );
    assert!(Instant::now() >= later);
    assert_eq!(first.until(begun).await, None);
    for id in 0..3u64 {
        stream.write(&(id, id * 10)).await.unwrap();
    }
    assert_eq!(patient.await.unwrap(), Some(Ok(0)));
    assert_eq!(second.await, Ok(20));
    assert_eq!(first.until(begun).await, Some(Ok(10)));
}

#[tokio::test]
async fn an_answer_that_is_not_taken_holds_up_no_request_and_outlasts_the_stream() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let [left, taken] = [(); 2].map(|()| mux.send(|id| id).unwrap());
    let mut stream = pair.answering().await;
    for _ in 0..2 {
        let id: u64 = stream.read().await.unwrap();
        stream.write(&(id, id)).await.unwrap();
    }
    assert_eq!(taken.await, Ok(1));
    let next = mux.send(|id| id).unwrap();
    assert_eq!(stream.read::<u64>().await, Ok(2));
    drop(stream);
    assert!(next.await.is_err());
    assert_eq!(left.await, Ok(0));
}

#[test]
fn callers_learn_that_the_runtime_of_the_stream_is_gone() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let first = runtime();
    let pair = first.block_on(Pair::new());
    let asked = first.block_on(pair.mux()).send(|id| id).unwrap();
    drop(first);
    assert!(matches!(runtime().block_on(asked), Err(Ended::Lost(_))));
}

#[tokio::test]
async fn both_sides_ask_for_fewer_acks() {
    let pair = Pair::new().await;
    let mux = pair.mux().await;
    let asked = mux.send(|id| id).unwrap();
    let mut stream = pair.answering().await;
    stream.write(&(0u64, 7u64)).await.unwrap();
    assert_eq!(asked.await, Ok(7));
    for side in [&pair.asks, &pair.answers] {
        assert!(side.stats().frame_tx.ack_frequency > 0);
    }
}
