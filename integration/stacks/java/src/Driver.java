import java.util.List;
import java.util.concurrent.Callable;

/** The settings and the workload of the Java clients. See ../../doc.go for the protocol. */
final class Driver {
    static final boolean CLUSTER = System.getenv("CLUSTER") != null;
    static final List<String> ADDRESSES = List.of(System.getenv("SENTINELS").split(","));
    static final String MASTER_NAME = System.getenv("MASTER_NAME");
    static final String USER = System.getenv("REDIS_USER");
    static final String PASSWORD = System.getenv("REDIS_PASSWORD");
    static final String SENTINEL_PASSWORD = System.getenv("SENTINEL_PASSWORD");
    static final String KEY = System.getenv("COUNTER_KEY");

    static void run(Callable<Long> increment, Callable<Object> read) throws InterruptedException {
        while (true) {
            try {
                long written = increment.call();
                Object value = read.call();
                boolean fresh = value != null && Long.parseLong(value.toString()) >= written;
                System.out.println(fresh ? "ack " + written : "fail stale read");
            } catch (Exception e) {
                System.out.println("fail " + e.toString().replace('\n', ' '));
            }
            Thread.sleep(Long.parseLong(System.getenv("BEAT_MS")));
        }
    }
}
