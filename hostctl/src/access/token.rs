//! `hostctl token`: makes join tokens, with which nodes on other machines get their certificates.

use std::time::Duration;

use hostd_client::Client;
use hostd_pki::JoinToken;
use hostd_protocol::{NodeId, TokenChange, TokenInfo};
use serde_json::json;

use crate::args::{Format, Global, node_id, time};
use crate::exit::Exit;
use crate::{connect, output};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl token create                     valid for one new node and one hour
  hostctl token create --node 4 --ttl 10m
  hostctl token revoke ID

Then start the node on the new machine, where --pki has no files yet:
  hostd -n 4 -a 10.0.0.4:11001 -j 10.0.0.1:11001 --token TOKEN

The node makes its own key and gets its certificate from a node that has the authority's key. A token works \
once, and only for a node number that the cluster never had. Keep it secret like a password: with it, anybody \
can join the cluster.")]
pub(crate) enum Command {
    /// Make a token and print it; it cannot be shown again
    Create {
        /// How long it is valid, such as 10m or 1h; 30 days at most
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = time)]
        ttl: Duration,
        /// Accept only the node with this number [default: any new node]
        #[arg(long, value_name = "ID", value_parser = node_id)]
        node: Option<NodeId>,
    },
    /// List the ids of valid tokens; the tokens themselves are not shown
    List,
    /// Make a token invalid
    Revoke {
        /// Its id, the part before the first dot
        id: String,
    },
}

pub(crate) async fn run(global: &Global, client: &Client, command: Command) -> Result<(), Exit> {
    let credentials = connect::credentials(global)?;
    match command {
        Command::Create { ttl, node } => {
            if let Some(id) = node {
                refuse_member(client, id).await?;
            }
            let authority = credentials.authority_sha256().map_err(Exit::Pki)?;
            let token = JoinToken::generate(authority).map_err(Exit::Pki)?;
            let change = TokenChange::Create {
                id: token.id().to_owned(),
                digest: token.digest(),
                node,
                ttl_ns: u64::try_from(ttl.as_nanos()).unwrap_or(u64::MAX),
            };
            client.change_tokens(change).await?;
            let json = json!({"id": token.id(), "token": token.to_string(), "node": node});
            output::result(global.output, &json, &token.to_string())?;
        }
        Command::List => list(global, &client.tokens().await?)?,
        Command::Revoke { id } => {
            // People may paste the whole token.
            let id = id.split('.').next().unwrap_or_default().to_owned();
            client.change_tokens(TokenChange::Revoke { id }).await?;
        }
    }
    Ok(())
}

/// Refuses a token for a member: it would fail only on the other machine.
async fn refuse_member(client: &Client, id: NodeId) -> Result<(), Exit> {
    let members = client.members().await?;
    if members.iter().all(|member| member.id != id) {
        return Ok(());
    }
    Err(Exit::invalid(format!(
        "node {id} is a member already, and a token is for new nodes; to replace a member's certificate: \
         hostctl pki issue --node {id} --replace"
    )))
}

fn list(global: &Global, tokens: &[TokenInfo]) -> Result<(), Exit> {
    let expires = |token: &TokenInfo| output::date(token.expires);
    if global.output == Format::Json {
        let rows: Vec<_> = tokens
            .iter()
            .map(|token| json!({"id": token.id, "node": token.node, "expires": expires(token)}))
            .collect();
        return Ok(output::json(&rows)?);
    }
    let rows = tokens
        .iter()
        .map(|token| {
            let node = token
                .node
                .map_or_else(|| "any".to_owned(), |node| node.to_string());
            vec![token.id.clone(), node, expires(token)]
        })
        .collect();
    Ok(output::table(&["ID", ">NODE", "EXPIRES"], rows)?)
}
