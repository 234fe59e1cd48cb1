//! An echo of a text with each of the two libraries, with their default settings.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use gossip_node::Agent;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};

use generated::echo_client::EchoClient;
use generated::echo_server::{Echo, EchoServer};

mod generated {
    include!(concat!(env!("OUT_DIR"), "/bench.Echo.rs"));
}

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, prost::Message)]
pub struct Text {
    #[prost(string, tag = 1)]
    text: String,
}

struct Echoing;

#[tonic::async_trait]
impl Echo for Echoing {
    async fn echo(&self, request: tonic::Request<Text>) -> tonic::Result<tonic::Response<Text>> {
        Ok(tonic::Response::new(request.into_inner()))
    }
}

async fn start_agent(name: &str, ip: IpAddr) -> Result<Agent> {
    let builder = Agent::builder().name(name).bind((ip, 0).into()).open(true);
    Ok(builder.start().await?.0)
}

/// Starts a server that runs until the process ends, and returns its address.
pub async fn serve(library: &str, ip: IpAddr) -> Result<SocketAddr> {
    if library == "tonic" {
        // This is what `Server::serve` does, apart from the free port.
        let incoming = TcpIncoming::bind((ip, 0).into())?.with_nodelay(Some(true));
        let address = incoming.local_addr()?;
        tokio::spawn(Server::builder().serve_with_incoming(EchoServer::new(Echoing), incoming));
        return Ok(address);
    }

    let agent = Box::leak(Box::new(start_agent("server", ip).await?));
    agent.serve("echo", async |text: String| Ok(text));
    Ok(agent.address())
}

#[derive(Clone)]
pub enum Client {
    Hearsay(Agent),
    Tonic(EchoClient<Channel>),
}

impl Client {
    pub async fn connect(library: &str, ip: IpAddr, server: SocketAddr) -> Result<Self> {
        if library == "tonic" {
            return Ok(Self::Tonic(EchoClient::connect(format!("http://{server}")).await?));
        }

        let agent = start_agent("client", ip).await?;
        agent.join_through([server]).await?;
        agent.wait_until_synced(TIMEOUT).await?;
        Ok(Self::Hearsay(agent))
    }

    pub async fn echo(&mut self, text: &str) -> Result<String> {
        Ok(match self {
            Self::Hearsay(agent) => agent.call("server", "echo", text).timeout(TIMEOUT).await?,
            Self::Tonic(client) => client.echo(Text { text: text.to_owned() }).await?.into_inner().text,
        })
    }
}
