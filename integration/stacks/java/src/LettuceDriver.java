import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;

/** Lettuce. In Sentinel mode, an optional argument selects the nodes to read from. */
public class LettuceDriver {
    public static void main(String[] args) throws Exception {
        var redis = Driver.CLUSTER ? cluster() : sentinel(args);
        Driver.run(() -> redis.incr(Driver.KEY), () -> redis.get(Driver.KEY));
    }

    static RedisClusterCommands<String, String> cluster() {
        var nodes = Driver.ADDRESSES.stream().map(node -> uri(Driver.USER, Driver.PASSWORD, node));
        return RedisClusterClient.create(nodes.toList()).connect().sync();
    }

    static RedisClusterCommands<String, String> sentinel(String[] args) {
        var master = RedisURI.builder()
                .withSentinelMasterId(Driver.MASTER_NAME)
                .withAuthentication(Driver.USER, Driver.PASSWORD);
        for (var address : Driver.ADDRESSES) {
            master.withSentinel(uri("", Driver.SENTINEL_PASSWORD, address));
        }

        var client = RedisClient.create();
        if (args.length == 0) {
            return client.connect(master.build()).sync();
        }

        var connection = MasterReplica.connect(client, StringCodec.UTF8, master.build());
        connection.setReadFrom(ReadFrom.valueOf(args[0]));
        return connection.sync();
    }

    static RedisURI uri(String user, String password, String address) {
        return RedisURI.create("redis://" + user + ":" + password + "@" + address);
    }
}
