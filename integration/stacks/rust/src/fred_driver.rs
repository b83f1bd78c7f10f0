use crate::{repeat, setting, Outcome};
use fred::prelude::*;

pub fn run(nodes: Vec<(String, u16)>, cluster: bool) -> Outcome {
    let server = if cluster {
        ServerConfig::new_clustered(nodes)
    } else {
        ServerConfig::Sentinel {
            hosts: nodes.into_iter().map(Server::from).collect(),
            service_name: setting("MASTER_NAME"),
            username: None,
            password: Some(setting("SENTINEL_PASSWORD")),
        }
    };
    let config = Config {
        server,
        username: Some(setting("REDIS_USER")),
        password: Some(setting("REDIS_PASSWORD")),
        ..Config::default()
    };

    let client = Builder::from_config(config)
        .set_policy(ReconnectPolicy::default())
        .build()?;

    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(client.init())?;
    repeat(|key| runtime.block_on(increment_and_read(&client, key)))
}

async fn increment_and_read(client: &Client, key: &str) -> Result<(i64, i64), Error> {
    Ok((client.incr(key).await?, client.get(key).await?))
}
