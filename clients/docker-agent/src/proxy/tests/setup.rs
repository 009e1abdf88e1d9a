//! A proxy, a mock of Docker, and a client.

use std::sync::Arc;

use api::{DockerHost, DockerListener};
use docker::create::HostnamePolicy;
use tempfile::{TempDir, tempdir};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::dockerd::Dockerd;
use crate::listen::Listener;
use crate::policy::{Policies, Settings};
use crate::proxy::{Shared, serve};
use crate::stream::Stream;
use crate::testing::in_time;

/// A running proxy
pub(super) struct Setup {
    pub(super) directory: TempDir,
    port: DockerListener,
    docker: Option<UnixListener>,
    pub(super) stop: CancellationToken,
    pub(super) serving: JoinHandle<()>,
    /// A proxy that outlives its directory creates it again, with its socket
    _stop_on_drop: DropGuard,
}

impl Setup {
    pub(super) async fn new() -> Self {
        Self::with(true).await
    }

    /// Starts a proxy, and a mock of Docker if `docker` is true
    pub(super) async fn with(docker: bool) -> Self {
        let directory = tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let settings = Settings {
            default_addresses: true,
            hostname: HostnamePolicy::default(),
            network: "weave".to_owned(),
            dns: false,
            dns_server: None,
            dns_domain: None,
            site: Default::default,
            as_weave_net: false,
        };
        let weaved = crate::weaved::client(&directory.path().join("weaved.sock"));
        let shared = Shared {
            docker: Dockerd::new(DockerHost::Unix(path.clone())),
            policies: Arc::new(Policies::new(settings, weaved)),
            cache: Arc::default(),
            images: Arc::default(),
            rewrite_inspect: true,
        };
        let docker = docker.then(|| UnixListener::bind(&path).unwrap());
        let host = DockerHost::Unix(directory.path().join("proxy.sock"));
        let socket = Listener::bind(&host, None, None, None).await.unwrap();
        let any = DockerHost::parse("127.0.0.1:0", 0).unwrap();
        let port = Listener::bind(&any, None, None, None).await.unwrap();
        let served = port.listen_address();
        let stop = CancellationToken::new();
        let serving = tokio::spawn(serve(vec![socket, port], Arc::new(shared), stop.clone()));
        Self {
            directory,
            port: served,
            docker,
            _stop_on_drop: stop.clone().drop_guard(),
            stop,
            serving,
        }
    }

    /// Returns a client's connection to the proxy
    pub(super) async fn client(&self) -> Peer {
        let path = self.directory.path().join("proxy.sock");
        Peer(Stream::Unix(UnixStream::connect(path).await.unwrap()))
    }

    /// Returns a client's TCP connection to the proxy
    pub(super) async fn tcp_client(&self) -> Peer {
        let DockerHost::Tcp { host, port } = &self.port.host else {
            panic!("{:?} is a TCP port", self.port);
        };
        let stream = TcpStream::connect((host.as_str(), *port)).await.unwrap();
        Peer(Stream::Tcp(stream))
    }

    /// Sends a request without a body, such as `GET /info`; returns the client and Docker, which has read the request
    pub(super) async fn request(&self, request: &str) -> (Peer, Peer) {
        let mut client = self.client().await;
        client.send(request).await;
        let mut docker = self.docker().await;
        docker.head().await;
        (client, docker)
    }

    /// Returns Docker's end of the proxy's next connection
    pub(super) async fn docker(&self) -> Peer {
        let listener = self.docker.as_ref().unwrap();
        let (stream, _) = in_time("a connection to Docker", listener.accept())
            .await
            .unwrap();
        Peer(Stream::Unix(stream))
    }
}

/// One end of a connection
pub(super) struct Peer(pub(super) Stream);

impl Peer {
    pub(super) async fn write(&mut self, bytes: impl AsRef<[u8]>) {
        in_time("writing", self.0.write_all(bytes.as_ref()))
            .await
            .unwrap();
    }

    /// Sends a request without a body, such as `GET /info`
    pub(super) async fn send(&mut self, request: &str) {
        self.write(format!("{request} HTTP/1.1\r\nHost: d\r\n\r\n")).await;
    }

    /// Sends a POST request that announces a body of this length, followed by `bytes`
    pub(super) async fn post(&mut self, path: &str, length: usize, bytes: &str) {
        let head = format!("POST {path} HTTP/1.1\r\nHost: d\r\nContent-Length: {length}\r\n\r\n");
        self.write(head + bytes).await;
    }

    /// Closes the sending direction
    pub(super) async fn shut_down(&mut self) {
        self.0.shutdown().await.unwrap();
    }

    /// Reads a header section, including the empty line
    pub(super) async fn head(&mut self) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let byte = in_time("a head", self.0.read_u8()).await;
            match byte {
                Ok(byte) => head.push(byte),
                Err(error) => panic!("{error} after {:?}", String::from_utf8_lossy(&head)),
            }
        }
        String::from_utf8(head).unwrap()
    }

    /// Reads a header section that must begin with this text
    pub(super) async fn expect_head(&mut self, start: &str) -> String {
        let head = self.head().await;
        assert!(head.starts_with(start), "expected {start:?}: {head}");
        head
    }

    /// Reads this number of bytes
    pub(super) async fn read(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        in_time("bytes", self.0.read_exact(&mut bytes)).await.unwrap();
        bytes
    }

    /// Reads exactly this text
    pub(super) async fn expect(&mut self, text: &str) {
        let read = self.read(text.len()).await;
        assert_eq!(String::from_utf8_lossy(&read), text);
    }

    /// Reads to the end; returns the data, and true unless the connection failed
    pub(super) async fn rest(&mut self) -> (Vec<u8>, bool) {
        let mut bytes = Vec::new();
        let ended = in_time("the end", self.0.read_to_end(&mut bytes)).await;
        (bytes, ended.is_ok())
    }
}
