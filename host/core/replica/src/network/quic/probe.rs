//! Asks a node about itself on a connection that is used for nothing else. It needs no running replica.

use std::{
    io::ErrorKind,
    net::{SocketAddr, UdpSocket},
    time::Duration,
};

use futures_util::future::join_all;
use hostd_protocol::Role;
use tokio::time::timeout;

use super::{
    link::{Link, open, priority},
    pool::Pool,
};
use crate::{
    messages::{Hello, HelloRejection, Inquiry, Opening, PeerRequest, PeerResponse, SAME_NUMBER},
    peers::Answer,
};

/// See [`crate::peers::Peers::probe`].
pub(super) async fn probe(
    pool: &Pool,
    address: &str,
    own: &Hello,
    inquiry: Inquiry,
    within: Duration,
) -> Option<Vec<Answer>> {
    let found = timeout(within, hostd_quic::resolve(address))
        .await
        .ok()?
        .ok()?;
    let asked = found
        .into_iter()
        .filter(|at| !is_closed(*at))
        .map(|at| ask(pool, at, own, inquiry, within));
    Some(join_all(asked).await.into_iter().flatten().collect())
}

async fn ask(
    pool: &Pool,
    address: SocketAddr,
    own: &Hello,
    inquiry: Inquiry,
    within: Duration,
) -> Option<Answer> {
    let greet = async {
        let config = (pool.dial)(None).ok()?;
        let connection = hostd_quic::connect(&pool.endpoint, config, address)
            .await
            .ok()?;
        let opening = Opening::Control(own.clone());
        let mut control = open(&connection, priority::CONTROL, &opening).await.ok()?;
        let greeting = control.read::<Result<Hello, HelloRejection>>().await.ok()?;
        Some(greeting.map(|hello| Link::new(connection, hello, control)))
    };
    match timeout(within, greet).await.ok()?? {
        Ok(link) => {
            let answer = timeout(within, question(&link, inquiry, within)).await;
            link.close("the probe is done");
            // A node that has introduced itself runs, even if it is too slow to say more.
            Some(answer.ok().flatten().unwrap_or_else(|| Answer {
                is_partial: true,
                ..introduced(&link.hello)
            }))
        }
        Err(rejection) => rejection.reason.ends_with(SAME_NUMBER).then(|| Answer {
            id: own.node,
            ..Answer::default()
        }),
    }
}

/// Whether nothing listens at a port of this machine. The kernel says so at once, while QUIC would wait for its time limit.
fn is_closed(address: SocketAddr) -> bool {
    let refusal = || {
        let socket = UdpSocket::bind((address.ip(), 0))?;
        socket.connect(address)?;
        socket.send(&[0])?;
        socket.take_error()
    };
    address.ip().is_loopback()
        && refusal().is_ok_and(|it| it.is_some_and(|it| it.kind() == ErrorKind::ConnectionRefused))
}

fn introduced(hello: &Hello) -> Answer {
    let lineage = hello.lineage();
    Answer {
        id: hello.node,
        node: hello.identity.clone(),
        boot: hello.boot,
        cluster: lineage.map(|it| it.0.to_owned()),
        generation: lineage.map_or(0, |it| it.1),
        ..Answer::default()
    }
}

async fn question(link: &Link, inquiry: Inquiry, within: Duration) -> Option<Answer> {
    let ask = async |request| {
        let stream = link.forward(&request).await.ok()?;
        stream.call(request, within).await.ok()?.ok()
    };
    let testify = async {
        // A copy of old data must notice that its cluster still runs, with the old hostd.
        if link.hello.is_too_old() {
            return None;
        }
        ask(PeerRequest::Testify(inquiry)).await
    };
    let answers = tokio::join!(
        ask(PeerRequest::Identify),
        ask(PeerRequest::Status),
        testify
    );
    let (Some(PeerResponse::Identity(info)), Some(PeerResponse::Status(status)), testimony) =
        answers
    else {
        return None;
    };
    let mut answer = Answer {
        members: info.members,
        membership: info.membership,
        serves_in: matches!(status.role, Role::Leader | Role::Follower).then_some(status.term),
        leads: status.leader,
        last_log: status.last_log,
        ..introduced(&link.hello)
    };
    match testimony {
        Some(PeerResponse::Testimony(testimony)) => answer.testimony = testimony,
        _ if !link.hello.is_too_old() => return None,
        _ => {}
    }
    Some(answer)
}
