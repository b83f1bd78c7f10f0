import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import org.redisson.Redisson;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Redisson. With the argument "lock", it holds a lock during each increment. */
public class RedissonDriver {
    public static void main(String[] args) throws Exception {
        var redisson = Redisson.create(config());
        var counter = redisson.getAtomicLong(Driver.KEY);
        var bucket = redisson.getBucket(Driver.KEY, StringCodec.INSTANCE); // reads from replicas

        if (args.length == 0) {
            Driver.run(counter::incrementAndGet, bucket::get);
        } else {
            var lock = redisson.getLock(Driver.KEY + ":lock");
            Driver.run(() -> withLock(lock, counter::incrementAndGet), counter::get);
        }
    }

    /** Uses a new thread, because the previous one would reenter a lock that it has orphaned. */
    static long withLock(Lock lock, Callable<Long> action) throws Exception {
        var task = new FutureTask<>(() -> {
            lock.lock();
            try {
                return action.call();
            } finally {
                lock.unlock();
            }
        });
        new Thread(task).start();
        return task.get();
    }

    static Config config() {
        var nodes = Driver.ADDRESSES.stream().map(node -> "redis://" + node).toArray(String[]::new);
        var config = new Config().setUsername(Driver.USER).setPassword(Driver.PASSWORD);

        if (Driver.CLUSTER) {
            config.useClusterServers().addNodeAddress(nodes);
        } else {
            config.useSentinelServers()
                    .setMasterName(Driver.MASTER_NAME)
                    .setSentinelUsername("default")
                    .setSentinelPassword(Driver.SENTINEL_PASSWORD)
                    .addSentinelAddress(nodes);
        }
        return config;
    }
}
