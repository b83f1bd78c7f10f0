import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

/** Jedis with its connection pool. */
public class JedisDriver {
    public static void main(String[] args) throws Exception {
        var redis = connect();
        Driver.run(() -> redis.incr(Driver.KEY), () -> redis.get(Driver.KEY));
    }

    static UnifiedJedis connect() {
        var nodes = Driver.ADDRESSES.stream().map(HostAndPort::from).collect(Collectors.toSet());
        var login = DefaultJedisClientConfig.builder().user(Driver.USER).password(Driver.PASSWORD);
        if (Driver.CLUSTER) {
            return RedisClusterClient.builder().nodes(nodes).clientConfig(login.build()).build();
        }

        var sentinelLogin = DefaultJedisClientConfig.builder().password(Driver.SENTINEL_PASSWORD);
        return RedisSentinelClient.builder()
                .masterName(Driver.MASTER_NAME)
                .sentinels(nodes)
                .sentinelClientConfig(sentinelLogin.build())
                .clientConfig(login.build())
                .build();
    }
}
