//! The Rust clients. The argument names the library. See ../../doc.go for the protocol.

mod fred_driver;
mod redis_driver;

use std::{env, error::Error, fmt::Display, thread, time::Duration};

type Outcome = Result<(), Box<dyn Error>>;

fn main() -> Outcome {
    let addresses = setting("SENTINELS");
    let nodes = addresses.split(',').map(host_and_port).collect();
    let cluster = env::var("CLUSTER").is_ok();

    match (env::args().nth(1).as_deref(), cluster) {
        (Some("fred"), _) => fred_driver::run(nodes, cluster),
        (Some("redis-rs"), false) => redis_driver::run_sentinel(nodes),
        (Some("redis-rs"), true) => redis_driver::run_cluster(nodes),
        _ => Err("usage: clients fred|redis-rs".into()),
    }
}

fn setting(name: &str) -> String {
    env::var(name).expect(name)
}

fn host_and_port(address: &str) -> (String, u16) {
    let (host, port) = address.split_once(':').expect("HOST:PORT");
    (host.into(), port.parse().expect("a port number"))
}

/// Repeats an operation that increments a key, reads it, and returns both results.
fn repeat<E: Display>(mut operation: impl FnMut(&str) -> Result<(i64, i64), E>) -> Outcome {
    let key = setting("COUNTER_KEY");
    let interval = Duration::from_millis(setting("BEAT_MS").parse()?);

    loop {
        match operation(&key) {
            Ok((written, read)) if read >= written => println!("ack {written}"),
            Ok(_) => println!("fail stale read"),
            Err(error) => println!("fail {error}"),
        }
        thread::sleep(interval);
    }
}
