// IMPORTS FROM THE GUIDE

import java.util.List;
import java.util.Scanner;
import java.util.Set;
import java.util.stream.Collectors;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

/** The arguments are "spring-lettuce", "spring-jedis" or "jedis", and "sentinel" or "cluster". */
public class Driver {
    static final List<String> NODES = List.of(System.getenv("NODES").split(","));
    static final String PASSWORD = System.getenv("PASSWORD");
    static final String SENTINEL_PASSWORD = System.getenv("SENTINEL_PASSWORD");

    RedisConnectionFactory factory;
    UnifiedJedis jedis;

    // CODE FROM THE GUIDE

    public static void main(String[] args) {
        var results = System.out;
        System.setOut(System.err); // for the libraries' logs

        var driver = new Driver();
        var cluster = args[1].equals("cluster");
        switch (args[0]) {
            case "spring-lettuce" -> driver.factory = springLettuce(cluster);
            case "spring-jedis" -> driver.factory = springJedis(cluster);
            default -> driver.jedis = jedis(cluster);
        }

        for (var users = new Scanner(System.in); users.hasNextLine(); ) {
            try {
                driver.logOutEverywhere(users.nextLine());
                results.println("ok");
            } catch (RuntimeException e) {
                results.println(NestedExceptionUtils.getMostSpecificCause(e));
            }
        }
    }

    static RedisConnectionFactory springLettuce(boolean cluster) {
        var factory = cluster
                ? new LettuceConnectionFactory(clusterSettings())
                : new LettuceConnectionFactory(sentinelSettings());
        factory.start();
        return factory;
    }

    static RedisConnectionFactory springJedis(boolean cluster) {
        var factory = cluster
                ? new JedisConnectionFactory(clusterSettings())
                : new JedisConnectionFactory(sentinelSettings());
        factory.afterPropertiesSet();
        return factory;
    }

    static RedisClusterConfiguration clusterSettings() {
        var settings = new RedisClusterConfiguration(NODES);
        settings.setUsername("app");
        settings.setPassword(PASSWORD);
        return settings;
    }

    static RedisSentinelConfiguration sentinelSettings() {
        var settings = new RedisSentinelConfiguration("mymaster", Set.copyOf(NODES));
        settings.setUsername("app");
        settings.setPassword(PASSWORD);
        settings.setSentinelPassword(SENTINEL_PASSWORD);
        return settings;
    }

    static UnifiedJedis jedis(boolean cluster) {
        var nodes = NODES.stream().map(HostAndPort::from).collect(Collectors.toSet());
        var login = DefaultJedisClientConfig.builder().user("app").password(PASSWORD).build();
        if (cluster) {
            return RedisClusterClient.builder().nodes(nodes).clientConfig(login).build();
        }

        var sentinelLogin = DefaultJedisClientConfig.builder().password(SENTINEL_PASSWORD).build();
        return RedisSentinelClient.builder()
                .masterName("mymaster")
                .sentinels(nodes)
                .sentinelClientConfig(sentinelLogin)
                .clientConfig(login)
                .build();
    }
}
