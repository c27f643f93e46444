//! A client of the WebSocket, without any of the client libraries' care.

use std::collections::VecDeque;
use std::net::SocketAddr;

use futures_util::{SinkExt as _, StreamExt as _};
use hyper::header::HeaderName;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

pub struct Socket<T = TcpStream> {
    pub stream: WebSocketStream<T>,
    answers: VecDeque<Value>,
}

impl Socket {
    /// Does the handshake with these further headers. The error is the status that refuses it.
    pub async fn open(address: SocketAddr, headers: &[(&str, &str)]) -> Result<Self, u16> {
        Self::over(TcpStream::connect(address).await.unwrap(), headers).await
    }

    /// A client that has logged in with the secret `right`, or needs none.
    pub async fn greeted(address: SocketAddr, secret: Option<&str>) -> Self {
        let mut socket = Self::open(address, &[]).await.unwrap();
        let answer = socket.hello(secret).await;
        assert!(answer["result"].is_object(), "{answer}");
        socket
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket<T> {
    pub async fn over(stream: T, headers: &[(&str, &str)]) -> Result<Self, u16> {
        let url = "ws://127.0.0.1:11001/v1/socket";
        let mut request = url.into_client_request().unwrap();
        for (name, value) in headers {
            let name: HeaderName = name.parse().unwrap();
            request.headers_mut().insert(name, value.parse().unwrap());
        }
        match client_async(request, stream).await {
            Ok((stream, _)) => Ok(Self {
                stream,
                answers: VecDeque::new(),
            }),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    pub async fn send(&mut self, message: impl ToString) {
        let message = Message::text(message.to_string());
        self.stream.send(message).await.unwrap();
    }

    /// The next WebSocket message that is not a ping or a heartbeat.
    pub async fn message(&mut self) -> Message {
        loop {
            let message = self.stream.next().await.unwrap().unwrap();
            if !message.is_ping() && message != Message::Pong("".into()) {
                return message;
            }
        }
    }

    pub async fn answer(&mut self) -> Value {
        if self.answers.is_empty() {
            let message = self.message().await;
            assert!(message.is_text(), "{message:?}");
            match serde_json::from_str(message.to_text().unwrap()).unwrap() {
                Value::Array(answers) => self.answers.extend(answers),
                answer => self.answers.push_back(answer),
            }
        }
        self.answers.pop_front().unwrap()
    }

    pub async fn ask(&mut self, request: impl ToString) -> Value {
        self.send(request).await;
        self.answer().await
    }

    pub async fn hello(&mut self, secret: Option<&str>) -> Value {
        self.ask(json!({ "id": 0, "op": "hello", "secret": secret }))
            .await
    }

    /// Checks that the node has handled all earlier messages, and that it sends nothing else before.
    pub async fn settle(&mut self) {
        let answer = self.ask(call(999_999, "echo", "settled")).await;
        assert_eq!(answer, json!({ "id": 999_999, "result": "settled" }));
    }

    /// The code with which the node closes the connection, without a further answer.
    pub async fn closed(&mut self) -> u16 {
        assert_eq!(self.answers.pop_front(), None);
        match self.message().await {
            Message::Close(Some(frame)) => frame.code.into(),
            other => panic!("{other:?}"),
        }
    }
}

pub fn call(id: u64, command: &str, argument: &str) -> Value {
    json!({ "id": id, "op": "call", "command": command, "args": [argument] })
}
