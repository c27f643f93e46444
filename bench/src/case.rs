//! A load on one system, which is repeated in each round.

use std::time::Duration;

use serde::Serialize;

use crate::channel::Channel;
use crate::options::{Options, System, Timing};
use crate::shape::Shape;
use crate::system::hostd::Via;
use crate::system::peer::Peer;
use crate::system::{REDIS_CLIENTS, Work};

/// One load on one system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Case {
    /// The operation.
    pub(crate) work: Work,
    /// The number of clients, and of requests that each has in flight.
    pub(crate) shape: Shape,
    /// The system under load.
    pub(crate) contender: Contender,
}

/// A system under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Contender {
    /// hostd's leader, with the number of connections that is fastest.
    Hostd,
    /// hostd's leader, with a connection for each client.
    HostdApart,
    /// hostd, through a follower.
    HostdFollower,
    /// hostd, over the Redis protocol.
    HostdResp,
    /// hostd, of one node, over the Redis protocol.
    HostdRespAlone,
    /// hostd, through one client of this language.
    Client(Language),
    /// etcd, with the number of connections that is fastest.
    Etcd,
    /// etcd, with a connection for each client.
    EtcdApart,
    /// Redis.
    Redis,
    /// A server that runs already, over the Redis protocol.
    Peer(Peer),
    /// hostd with the plugin of the transfers.
    Plugin(Cluster, Channel),
    /// PostgreSQL alone.
    Postgres,
    /// PostgreSQL with a synchronous standby.
    PostgresStandby,
    /// Node.js in front of that, over HTTP/1.1.
    Nodejs,
    /// A web server that does no work.
    Hyper(Channel),
}

/// A hostd cluster for transfers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Cluster {
    /// One or three.
    pub(crate) nodes: usize,
    /// Whether it runs the binary of `--baseline`.
    pub(crate) baseline: bool,
    /// The language of its plugin.
    pub(crate) language: Language,
    /// Whether it has access rules and admits end users. Other clients get a cluster without rules: as visitors, they would
    /// all share one small window of writes.
    pub(crate) end_users: bool,
}

impl Cluster {
    /// So many nodes of the hostd that is measured, with the Rust plugin.
    pub(crate) const fn of(nodes: usize) -> Self {
        Self {
            nodes,
            baseline: false,
            language: Language::Rust,
            end_users: false,
        }
    }

    /// This cluster, with access rules if clients on this channel have tokens.
    pub(crate) fn over(self, channel: Channel) -> Contender {
        let end_users = channel.token;
        Contender::Plugin(Self { end_users, ..self }, channel)
    }

    /// One node that runs Redis's script.
    pub(crate) const SCRIPT: Self = Self {
        language: Language::Lua,
        ..Self::of(1)
    };
}

/// The language of a client or a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Language {
    Rust,
    Go,
    Python,
    TypeScript,
    /// Redis's script, in the plugin kv.
    Lua,
}

impl Language {
    /// Those that have a client.
    pub(crate) const ALL: [Self; 4] = [Self::Rust, Self::Go, Self::Python, Self::TypeScript];

    /// The name in paths.
    pub(crate) fn id(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

impl Case {
    /// A load on hostd's leader.
    pub(crate) const fn hostd(work: Work, shape: Shape) -> Self {
        Self::new(work, shape, Contender::Hostd)
    }

    /// A load on any system.
    pub(crate) const fn new(work: Work, shape: Shape, contender: Contender) -> Self {
        Self {
            work,
            shape,
            contender,
        }
    }

    /// The same load on the hostd of `--baseline`.
    pub(crate) fn baseline(self) -> Self {
        Self::new(self.work, self.shape, self.contender.baseline())
    }

    /// Whether the options select it.
    pub(crate) fn is_wanted(&self, options: &Options) -> bool {
        let system = match self.contender {
            Contender::Hostd
            | Contender::HostdApart
            | Contender::HostdFollower
            | Contender::HostdResp
            | Contender::HostdRespAlone
            | Contender::Client(_)
            | Contender::Plugin(..) => Some(System::Hostd),
            Contender::Postgres => Some(System::Postgres),
            Contender::PostgresStandby => Some(System::PostgresStandby),
            Contender::Etcd | Contender::EtcdApart => Some(System::Etcd),
            Contender::Redis => Some(System::Redis),
            Contender::Nodejs => Some(System::Nodejs),
            Contender::Hyper(_) => Some(System::Hyper),
            Contender::Peer(_) => None,
        };
        // redis-benchmark has 50 clients where the others have 64.
        let like = match self.shape.clients {
            REDIS_CLIENTS => Shape::new(Shape::MANY.clients, self.shape.in_flight),
            _ => self.shape,
        };
        system.is_none_or(|system| options.includes(system))
            && (options.wants_shape(self.shape) || options.wants_shape(like))
    }

    /// How long it runs if others get `usual`. With thousands of transfers in flight, etcd and PostgreSQL need up to seconds
    /// for each, so a short load would measure only their start.
    pub(crate) fn timing(&self, usual: Timing) -> Timing {
        let is_slow = matches!(
            self.contender,
            Contender::Etcd | Contender::Postgres | Contender::PostgresStandby
        );
        if !(is_slow && matches!(self.work, Work::Transfer(_)) && self.shape.in_flight > 1) {
            return usual;
        }
        Timing {
            warmup: usual.warmup.max(Duration::from_millis(1_200)),
            duration: usual.duration.max(Duration::from_millis(1_600)),
        }
    }

    /// Whether its clients share connections. Those of transfers never do, so that all systems get the same load.
    pub(crate) fn shares_connections(&self) -> bool {
        self.work.bank().is_none()
            && matches!(
                self.contender,
                Contender::Hostd | Contender::HostdFollower | Contender::Etcd
            )
    }
}

impl Contender {
    /// The name in the tables.
    pub(crate) fn name(self) -> String {
        let name = match self {
            Contender::Hostd => "hostd",
            Contender::HostdApart => "hostd, a connection each",
            Contender::HostdFollower => "hostd, through a follower",
            Contender::HostdResp => "hostd, redis-benchmark",
            Contender::HostdRespAlone => "hostd, one node, redis-benchmark",
            Contender::Etcd => "etcd",
            Contender::EtcdApart => "etcd, a connection each",
            Contender::Redis => "Redis",
            Contender::Client(language) => return format!("hostd, {language:?} client"),
            Contender::Plugin(_, channel) | Contender::Hyper(channel) => {
                return format!("{}, {channel}", self.bank());
            }
            Contender::Peer(_)
            | Contender::Nodejs
            | Contender::Postgres
            | Contender::PostgresStandby => self.system(),
        };
        name.to_owned()
    }

    /// The name of the servers with their number, whatever the clients are.
    pub(crate) fn system(self) -> &'static str {
        match self {
            Contender::Redis => "Redis, one node",
            Contender::Etcd | Contender::EtcdApart => "etcd, three nodes",
            Contender::Postgres => "PostgreSQL, one node",
            Contender::PostgresStandby => "PostgreSQL, synchronous standby",
            Contender::Nodejs => "Node.js and PostgreSQL with a standby",
            Contender::Hyper(_) => "bare hyper",
            Contender::Peer(peer) => peer.name,
            _ => match (self.is_baseline(), self.is_replicated()) {
                (false, false) => "hostd, one node",
                (false, true) => "hostd, three nodes",
                (true, false) => "baseline, one node",
                (true, true) => "baseline, three nodes",
            },
        }
    }

    /// The name of the servers, with the language of the transfers if that is not Rust.
    pub(crate) fn bank(self) -> String {
        match self {
            _ if self.runs_script() && self != Contender::Redis => {
                format!("{}, Lua in kv", self.system())
            }
            Contender::Plugin(cluster, _) if cluster.language != Language::Rust => {
                format!("{}, {:?} plugin", self.system(), cluster.language)
            }
            _ => self.system().to_owned(),
        }
    }

    /// Whether its transfers are a script in Lua.
    pub(crate) fn runs_script(self) -> bool {
        match self {
            Contender::Plugin(cluster, _) => cluster.language == Language::Lua,
            other => other == Contender::Redis,
        }
    }

    /// Whether the system has more than one node.
    pub(crate) fn is_replicated(self) -> bool {
        match self {
            Contender::Plugin(cluster, _) => cluster.nodes > 1,
            Contender::Peer(peer) => !peer.followers.is_empty(),
            Contender::HostdRespAlone
            | Contender::Redis
            | Contender::Postgres
            | Contender::Hyper(_) => false,
            _ => true,
        }
    }

    /// How the clients of the transfers reach it. `None` if it has a load generator of its own.
    pub(crate) fn channel(self) -> Option<Channel> {
        match self {
            Contender::Plugin(_, channel) | Contender::Hyper(channel) => Some(channel),
            Contender::Nodejs => Some(Channel::HTTP),
            Contender::Redis | Contender::Peer(_) => Some(Channel::RESP),
            _ => None,
        }
    }

    /// The same with the hostd of `--baseline`. Another system stays as it is.
    pub(crate) fn baseline(mut self) -> Self {
        if let Contender::Plugin(cluster, _) = &mut self {
            cluster.baseline = true;
        }
        self
    }

    /// Whether it is the hostd of `--baseline`.
    pub(crate) fn is_baseline(self) -> bool {
        matches!(self, Contender::Plugin(cluster, _) if cluster.baseline)
    }

    /// Whether its loads of SET and GET use the Redis protocol.
    pub(crate) fn speaks_resp(self) -> bool {
        matches!(
            self,
            Contender::HostdResp
                | Contender::HostdRespAlone
                | Contender::Redis
                | Contender::Peer(_)
        )
    }

    /// Whether the system is three hostd nodes.
    pub(crate) fn is_hostd_cluster(self) -> bool {
        matches!(
            self,
            Contender::Hostd
                | Contender::HostdApart
                | Contender::HostdFollower
                | Contender::HostdResp
                | Contender::Client(_)
        )
    }

    /// Which node hostd's clients are connected to.
    pub(crate) fn via(self) -> Via {
        match self {
            Contender::HostdFollower => Via::Follower,
            _ => Via::Leader,
        }
    }
}
