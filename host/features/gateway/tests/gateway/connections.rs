//! QUIC connections: which certificates are accepted, and how connections end.

use std::fs;
use std::net::UdpSocket;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::{Limits, Listeners};
use hostd_pki::{CertificateAuthority, Credentials};
use hostd_protocol::{Request, Response, Start, Subject, Watch};
use hostd_quic::{Close, Ended};
use quinn::ConnectionError;
use quinn::rustls::ClientConfig;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use rcgen::{CertificateParams, Issuer, KeyPair, SanType};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::support::{RawClient, World, call, eventually};

/// How a connection ends that the server does not want. With TLS 1.3 a client can believe for a
/// moment that it is connected.
async fn refusal(world: &World, tls: ClientConfig) -> Ended {
    let error = match world.dial(tls).await {
        Ok(connection) => timeout(Duration::from_mins(2), connection.closed())
            .await
            .expect("the server closes the connection"),
        Err(error) => error,
    };
    Ended::new(&error)
}

#[tokio::test]
async fn a_peer_is_handed_over_with_its_proven_number() {
    let mut world = World::new(Limits::default()).await;
    let connection = world
        .dial(world.node(2).peer_config(Some(1)).unwrap())
        .await
        .unwrap();
    let (id, accepted) = world.peers.recv().await.unwrap();
    assert_eq!(id, 2);
    // Streams in both directions, more than a client gets.
    let mut open = Vec::new();
    for _ in 0..16 {
        let (mut send, recv) = connection.open_bi().await.unwrap();
        send.write_all(b"x").await.unwrap();
        open.push((send, recv));
        accepted.accept_bi().await.unwrap();
    }
    assert_eq!(world.gateway.load().connections(), 0);
}

#[tokio::test]
async fn alpn_tells_clients_from_peers_and_each_needs_its_kind_of_certificate() {
    let mut world = World::new(Limits::default()).await;
    let client_as_peer = refusal(&world, world.admin().peer_config(Some(1)).unwrap()).await;
    assert!(
        matches!(&client_as_peer, Ended::Credentials(why) if why.contains("cannot connect as a node")),
        "{client_as_peer:?}"
    );
    let node_as_client = refusal(&world, world.node(2).client_config().unwrap()).await;
    assert!(
        matches!(&node_as_client, Ended::Credentials(why) if why.contains("pki issue")),
        "{node_as_client:?}"
    );
    let mut other_alpn = world.admin().client_config().unwrap();
    other_alpn.alpn_protocols = vec![b"h3".to_vec()];
    let other = refusal(&world, other_alpn).await;
    assert!(matches!(&other, Ended::Protocol(_)), "{other:?}");
    assert!(world.peers.try_recv().is_err());
}

#[tokio::test]
async fn a_node_of_another_cluster_of_the_same_authority_is_refused() {
    let mut world = World::new(Limits::default()).await;
    let path = |file: &str| world.pki.path().join(file);
    let read = |file: &str| fs::read_to_string(path(file)).unwrap();
    let issuer = Issuer::from_ca_cert_pem(
        &read("ca.pem"),
        KeyPair::from_pem(&read("ca-key.pem")).unwrap(),
    )
    .unwrap();
    let key = KeyPair::generate().unwrap();
    let mut parameters = CertificateParams::default();
    let name = "hostd://elsewhere/node/2".try_into().unwrap();
    parameters.subject_alt_names = vec![SanType::URI(name)];
    let certificate = parameters.signed_by(&key, &issuer).unwrap();
    fs::write(path("other.pem"), certificate.pem()).unwrap();
    fs::write(path("other-key.pem"), key.serialize_pem()).unwrap();
    let other =
        Credentials::load(&path("ca.pem"), &path("other.pem"), &path("other-key.pem")).unwrap();

    // It would refuse us as well; let it believe in us, so that only our judgement counts.
    let mut tls = world.node(2).peer_config(Some(1)).unwrap();
    tls.client_auth_cert_resolver = other.peer_config(None).unwrap().client_auth_cert_resolver;
    let ended = refusal(&world, tls).await;
    assert!(
        matches!(&ended, Ended::Credentials(why) if why.contains("cluster elsewhere")),
        "{ended:?}"
    );
    assert!(world.peers.try_recv().is_err());
}

#[tokio::test]
async fn strangers_are_refused_in_the_handshake() {
    let mut world = World::new(Limits::default()).await;
    // Of another authority, both the one they believe and the one that signed them.
    let elsewhere = TempDir::new().unwrap();
    let authority = CertificateAuthority::init(elsewhere.path()).unwrap();
    authority.issue_node(2).unwrap();
    let foreign = Credentials::from_dir_client(elsewhere.path(), "admin").unwrap();
    let ended = refusal(&world, foreign.client_config().unwrap()).await;
    assert!(
        matches!(&ended, Ended::Credentials(why) if why.contains("not accepted")),
        "{ended:?}"
    );

    // Believing ours, signed by theirs.
    for (stem, alpn_peer) in [("admin", false), ("node-2", true)] {
        let path = |file: String| elsewhere.path().join(file);
        let intruder = Credentials::load(
            &world.pki.path().join("ca.pem"),
            &path(format!("{stem}.pem")),
            &path(format!("{stem}-key.pem")),
        )
        .unwrap();
        let tls = if alpn_peer {
            // It believes its own cluster's nodes only; let it believe ours.
            let mut tls = world.node(2).peer_config(None).unwrap();
            tls.client_auth_cert_resolver = intruder
                .peer_config(None)
                .unwrap()
                .client_auth_cert_resolver;
            tls
        } else {
            intruder.client_config().unwrap()
        };
        let ended = refusal(&world, tls).await;
        assert!(
            matches!(&ended, Ended::Credentials(why) if why.contains("issued by another authority")),
            "{stem}: {ended:?}"
        );
    }

    let ended = refusal(&world, world.without_certificate()).await;
    assert!(
        matches!(&ended, Ended::Credentials(why) if why.contains("requires a certificate")),
        "{ended:?}"
    );
    assert_eq!(world.gateway.load().connections(), 0);
    assert!(world.peers.try_recv().is_err());
}

#[tokio::test]
async fn invalid_and_silent_connections_delay_no_client() {
    let world = World::new(Limits::default()).await;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut noise = SplitMix64::seed_from_u64(1);
    for length in (0..1_400).step_by(7) {
        let mut bytes = vec![0; length];
        noise.fill_bytes(&mut bytes);
        socket.send_to(&bytes, world.address).unwrap();
        // The same with the bits that make it look like a QUIC long header of version 1.
        if length > 8 {
            let mut initial = bytes;
            initial[..5].copy_from_slice(&[0xc3, 0, 0, 0, 1]);
            socket.send_to(&initial, world.address).unwrap();
        }
    }
    let mut client = world.client().await;
    client.ask(&[(1, call("echo", b"x"))]).await;
    assert!(client.answer().await.unwrap().1.is_ok());
}

#[tokio::test]
async fn a_quiet_connection_gives_way_and_busy_ones_do_not() {
    let world = World::new(Limits {
        quic_connections_max: 2,
        ..Limits::default()
    })
    .await;
    let quiet = world.client().await;
    let mut second = world.client().await;
    second.ask(&[(1, call("hold", b""))]).await;
    eventually(|| world.gateway.load().requests() == 1).await;
    let mut first = world.client().await;
    first.ask(&[(1, call("hold", b""))]).await;
    let ended = Ended::new(&quiet.connection.closed().await);
    assert!(
        matches!(&ended, Ended::Closed(Close::Overloaded, _)),
        "{ended:?}"
    );
    eventually(|| world.gateway.load().requests() == 2).await;

    // One more may see how the node is, and nothing else.
    let mut visitor = world.client().await;
    let status = Request::Status { all: false };
    visitor.ask(&[(1, call("echo", b"x")), (2, status)]).await;
    let mut answers = visitor.answers(2).await;
    answers.sort_by_key(|(id, _)| *id);
    let codes = answers.iter().map(|(_, answer)| match answer {
        Err(error) => error.code(),
        Ok(_) => "ok",
    });
    let asked = "unsupported";
    assert_eq!(codes.collect::<Vec<_>>(), ["overloaded", asked]);
    let ended = Ended::new(&visitor.connection.closed().await);
    assert!(
        matches!(&ended, Ended::Closed(Close::Overloaded, _)),
        "{ended:?}"
    );
    // Peers are not counted among them.
    let peer = world.node(2).peer_config(Some(1)).unwrap();
    let peer = world.dial(peer).await.unwrap();
    assert!(peer.close_reason().is_none());

    Close::Done.close(&second.connection, "");
    eventually(|| world.gateway.load().connections() == 1).await;
    let mut third = world.client().await;
    third.ask(&[(1, call("echo", b"x"))]).await;
    assert!(third.answer().await.unwrap().1.is_ok());
}

#[tokio::test]
async fn shutdown_answers_open_requests_and_closes_with_a_reason() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    let idle = world.client().await;
    client.ask(&[(1, call("hold", b""))]).await;
    eventually(|| world.gateway.load().requests() == 1).await;
    let service = world.service.clone();
    let shutdown = tokio::spawn(world.gateway.shutdown(Duration::from_mins(2)));
    // An idle connection is closed at once, one that waits for an answer afterwards.
    let reason = idle.connection.closed().await;
    assert!(
        matches!(Ended::new(&reason), Ended::Closed(Close::ShuttingDown, _)),
        "{reason:?}"
    );
    service.release();
    assert_eq!(
        client.answer().await.unwrap(),
        (1, Ok(Response::Reply(hostd_protocol::Reply::Ok)))
    );
    assert_eq!(client.answer().await, None);
    let reason = client.connection.closed().await;
    assert!(matches!(
        Ended::new(&reason),
        Ended::Closed(Close::ShuttingDown, _)
    ));
    shutdown.await.unwrap();
}

#[tokio::test]
async fn shutdown_gives_up_after_its_grace() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    client.ask(&[(1, call("hold", b""))]).await;
    eventually(|| world.gateway.load().requests() == 1).await;
    world.gateway.shutdown(Duration::from_millis(50)).await;
    assert!(client.connection.close_reason().is_none());
}

#[tokio::test]
async fn an_address_in_use_is_named() {
    let world = World::new(Limits::default()).await;
    let error = Listeners::bind_quic(world.address, &world.node(2))
        .unwrap_err()
        .to_string();
    assert!(error.contains(&world.address.to_string()), "{error}");
    assert!(error.contains("--listen"), "{error}");
}

#[tokio::test]
async fn a_client_may_not_open_streams_without_end() {
    let world = World::new(Limits::default()).await;
    let client = world.client().await;
    let connection = client.connection.clone();
    // A watch is a stream of its own, so there are many; and yet there is an end.
    let mut open = Vec::new();
    while let Ok(stream) = timeout(Duration::from_millis(200), connection.open_bi()).await {
        open.push(stream.unwrap());
        assert!(open.len() < 10_000, "no end");
    }
    let one_way = timeout(Duration::from_millis(200), connection.open_uni()).await;
    assert!(one_way.is_err());
    assert!(!matches!(
        connection.close_reason(),
        Some(ConnectionError::TransportError(_))
    ));
}

#[tokio::test]
async fn administrative_replies_are_tagged() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    client.ask(&[(1, Request::Members)]).await;
    let answer = client.answer().await.unwrap().1.unwrap();
    assert!(matches!(answer, Response::Tagged(_)), "{answer:?}");
    assert!(matches!(answer.untagged(), Ok(Response::Members(_))));
}

/// All older clients show an answer with `unsupported` as it is, and do not retry it.
#[tokio::test]
async fn each_request_of_a_client_before_0_7_is_answered_with_the_advice_to_upgrade() {
    let world = World::new(Limits::default()).await;
    let watch = Watch {
        plugin: None,
        subject: Subject::Keys(Vec::new().into()),
        start: Start::Now,
        progress_ms: 0,
        cluster: None,
    };
    for offered in [&["hostd/1"][..], &["hostd/2", "hostd/1"]] {
        let mut tls = world.admin().client_config().unwrap();
        tls.alpn_protocols = offered.iter().map(|&name| name.into()).collect();
        let connection = world.dial(tls).await.unwrap();
        for first in [Request::Members, Request::Watch(watch.clone())] {
            let mut client = RawClient::open(connection.clone()).await;
            client.ask(&[(0, first), (1, call("echo", b"x"))]).await;
            for ((id, answer), expected) in client.answers(2).await.into_iter().zip(0..) {
                let error = answer.unwrap_err();
                assert_eq!((id, error.code()), (expected, "unsupported"));
                assert!(error.message().contains("upgrade hostctl"), "{error}");
            }
        }
    }
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_retired_request_is_refused_and_the_stream_goes_on() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    // The request 7 of `Client::failed_timers(None, None, 9)` in hostd 0.7.
    let frame = [5, 0, 0, 0, 7, 27, 0, 0, 9];
    client.send.write_all(&frame).await.unwrap();
    let (id, answer) = client.answer().await.unwrap();
    let error = answer.unwrap_err();
    assert_eq!((id, error.code()), (7, "unsupported"));
    assert!(error.message().contains("`timers`"), "{error}");
    client.ask(&[(8, Request::Members)]).await;
    assert!(matches!(client.answer().await, Some((8, Ok(_)))));
}
