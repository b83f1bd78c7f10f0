use crate::{repeat, setting, Outcome};
use redis::cluster::ClusterClient;
use redis::sentinel::{SentinelClientBuilder, SentinelServerType};
use redis::{Commands, ConnectionAddr, RedisResult};

pub fn run_sentinel(nodes: Vec<(String, u16)>) -> Outcome {
    let password = setting("REDIS_PASSWORD");
    let sentinel_password = setting("SENTINEL_PASSWORD");
    let sentinels = nodes
        .into_iter()
        .map(|(host, port)| ConnectionAddr::Tcp(host, port));

    let mut client = SentinelClientBuilder::new(sentinels, "mymaster", SentinelServerType::Master)?
        .set_client_to_sentinel_password(sentinel_password)
        .set_client_to_redis_username("app")
        .set_client_to_redis_password(password)
        .build()?;
    run(|| client.get_connection())
}

pub fn run_cluster(nodes: Vec<(String, u16)>) -> Outcome {
    let client = ClusterClient::builder(nodes)
        .username(setting("REDIS_USER"))
        .password(setting("REDIS_PASSWORD"))
        .build()?;
    run(|| client.get_connection())
}

/// Replaces the connection after an error, because it would not find a new master on its own.
fn run<C: Commands>(mut connect: impl FnMut() -> RedisResult<C>) -> Outcome {
    let mut idle = None;
    repeat(|key| {
        let mut connection = idle.take().map_or_else(&mut connect, Ok)?;
        let results = (connection.incr(key, 1)?, connection.get(key)?);
        idle = Some(connection);
        RedisResult::Ok(results)
    })
}
