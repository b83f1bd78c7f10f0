// Usage: java Generate.java SEED COUNT. See TestAgreesWithSerializers for the output.

import java.io.*;
import java.lang.reflect.*;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.*;

public class Generate {
    enum Role { ADMIN, user { } }

    static class Entity implements Serializable {
        long id = random.nextLong();
        Object user;
        boolean active = random.nextBoolean();
        double score = 1.5;
    }

    /** Adds blocks and objects between its fields and those of a subclass. */
    static class Audited extends Entity {
        Object a;
        transient Object extra;

        private void writeObject(ObjectOutputStream out) throws IOException {
            out.defaultWriteObject();
            out.write(new byte[random.nextInt(1500)]);
            out.writeObject(extra);
            out.writeUTF("xpt");
        }
    }

    static class Account extends Audited {
        byte level = -3;
        char grade = 'x';
        short rank = -300;
        int visits = random.nextInt();
        Object 𝒳, name;
    }

    static class Hiding extends Entity { Object user; }

    record Pair(Object user, int id) implements Serializable {}

    static class Attributes extends HashMap<Object, Object> { Object note = "user"; }

    record Handler(Object user) implements InvocationHandler, Serializable {
        public Object invoke(Object proxy, Method method, Object[] args) { return null; }
    }

    public static class External implements Externalizable {
        Object inner;

        public void writeExternal(ObjectOutput out) throws IOException {
            out.writeInt(0x78787878);
            out.writeObject(inner);
        }

        public void readExternal(ObjectInput in) {}
    }

    static final String[] WORDS = {"user", "id", "size", "a/b~", "@id", "é😀", "\0", "한", "7", "xp",
        "t\0\4usert\0\4evil", "q\0~\0\1"};

    static Random random;
    static final List<Object> pool = new ArrayList<>();

    @SafeVarargs
    static <T> T pick(T... items) { return items[random.nextInt(items.length)]; }

    static String word() { return random.nextBoolean() ? pick(WORDS) : new String(pick(WORDS)); }

    static Object scalar() {
        if (random.nextInt(300) == 0) return "x😀".repeat(10000);
        return Generate.<Object>pick(null, true, false, "", 0, -7L, Long.MIN_VALUE, (short) 300, (byte) -1,
            'c', 1.5, 1.5f, Role.ADMIN, Role.user, String.class, int[].class, new byte[] {'x', -64, -128},
            new byte[0], new long[] {1, -2}, new boolean[] {true, false}, new char[] {'x'}, new Date(1),
            Instant.EPOCH, new UUID(1, 2), new BigDecimal("1.5"), Locale.US, List.of(1), Map.of("user", 1),
            new TreeSet<>(Set.of("a")), EnumSet.of(Role.ADMIN), new StringBuffer("x"), new Vector<>(List.of(1)),
            new Exception("x"), ObjectStreamClass.lookup(Account.class));
    }

    static <T> T share(T value) {
        pool.add(value);
        return value;
    }

    /** Containers are shared before they are filled, so that cycles occur. */
    static Object build(int depth) {
        if (!pool.isEmpty() && random.nextInt(7) == 0) return pick(pool.toArray());
        if (random.nextInt(5) >= depth) return share(random.nextBoolean() ? word() : scalar());
        int n = random.nextInt(6);
        switch (random.nextInt(9)) {
            case 0, 1, 2: return map(n, depth - 1);
            case 3:
                List<Object> list = share(pick(new ArrayList<>(), new LinkedList<>(), new CopyOnWriteArrayList<>()));
                while (n-- > 0) list.add(build(depth - 1));
                return pick(list, list, Collections.unmodifiableList(list), Collections.synchronizedList(list));
            case 4:
                Object[] array = share(new Object[n]);
                Arrays.setAll(array, i -> build(depth - 1));
                return pick(array, Arrays.asList(array));
            case 5:
                Hiding hiding = share(new Hiding());
                hiding.user = share(word());
                ((Entity) hiding).user = pick(hiding.user, "other");
                return hiding;
            case 6:
                External external = new External();
                external.inner = build(depth - 1);
                return pick(external, new Pair(external.inner, n), Proxy.newProxyInstance(
                    Generate.class.getClassLoader(), new Class<?>[] {Runnable.class}, new Handler(external.inner)));
            default:
                Account account = share(new Account());
                account.user = build(depth - 1);
                account.a = build(depth - 1);
                account.extra = build(depth - 1);
                account.𝒳 = build(depth - 1);
                account.name = word();
                return account;
        }
    }

    static Object map(int n, int depth) {
        Map<Object, Object> map = share(pick(new HashMap<>(), new LinkedHashMap<>(), new Hashtable<>(),
            new ConcurrentHashMap<>(), new Attributes(), new TreeMap<>(Collections.reverseOrder())));
        while (n-- > 0) {
            Object key = map instanceof TreeMap ? word() : pick(word(), word(), 7, -300L, Role.user, new UUID(1, 2));
            map.put(key, Objects.requireNonNullElse(build(depth), false));
        }
        return map instanceof Attributes ? map : pick(map, map, Collections.unmodifiableMap(map), Collections.synchronizedMap(map));
    }

    static boolean integer(Object v) {
        return v instanceof Long || v instanceof Integer || v instanceof Short || v instanceof Byte;
    }

    /** Returns the members that a path can select, by name. */
    static Map<String, List<Object>> members(Object value) throws Exception {
        Map<String, List<Object>> members = new TreeMap<>();
        java.util.function.BiConsumer<Object, Object> add =
            (key, v) -> members.computeIfAbsent(key.toString(), k -> new ArrayList<>()).add(v);
        if (value.getClass().getName().startsWith("java.util.Immutable") || value instanceof Vector) return members;
        if (value instanceof Map<?, ?> map) {
            map.forEach((key, v) -> { if (!(key instanceof UUID)) add.accept(key, v); });
        } else if (value instanceof List<?> list) {
            for (int i = 0; i < list.size(); i++) add.accept(i, list.get(i));
        } else if (value.getClass().isArray() && !(value instanceof byte[])) {
            for (int i = 0; i < java.lang.reflect.Array.getLength(value); i++) add.accept(i, java.lang.reflect.Array.get(value, i));
        } else if (Proxy.isProxyClass(value.getClass())) {
            add.accept("h", Proxy.getInvocationHandler(value));
        } else if (value instanceof Entity || value instanceof Record) {
            for (Class<?> c = value.getClass(); c.getNestHost() == Generate.class; c = c.getSuperclass()) {
                for (Field f : c.getDeclaredFields()) {
                    Object v = f.get(value);
                    boolean same = members.containsKey(f.getName()) && members.get(f.getName()).get(0) == v;
                    if (!same && !Modifier.isTransient(f.getModifiers())) add.accept(f.getName(), v);
                }
            }
        }
        return members;
    }

    static String walk(Object value, String path) throws Exception {
        if (value == null || Boolean.FALSE.equals(value) || "".equals(value) || value instanceof byte[] b && b.length == 0) {
            return hex(path) + " " + hex("anonymous");
        }
        Map<String, List<Object>> members = members(value);
        if (!members.isEmpty() && path.split("/").length < 12) {
            if (random.nextInt(20) == 0) {
                boolean lacks = value instanceof Map && !(value instanceof Attributes) || value instanceof List
                    || value.getClass().isArray();
                return hex(path + "/9999") + " " + hex(lacks ? "anonymous" : "unreadable");
            }
            String key = pick(members.keySet().toArray(new String[0]));
            path += "/" + key.replace("~", "~0").replace("/", "~1").replace("@", "~2");
            return members.get(key).size() == 1 ? walk(members.get(key).get(0), path) : hex(path) + " " + hex("unreadable");
        }
        if (value instanceof byte[] b) return hex(path) + " " + hex("=") + HexFormat.of().formatHex(b);
        boolean owned = value instanceof String || value instanceof Enum || integer(value);
        return hex(path) + " " + hex(owned ? "=" + value : "unreadable");
    }

    static String hex(String text) { return HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8)); }

    public static void main(String[] args) throws Exception {
        random = new Random(Long.parseLong(args[0]));
        for (int i = Integer.parseInt(args[1]); i > 0; i--) {
            pool.clear();
            Object root = build(5);
            ByteArrayOutputStream bytes = new ByteArrayOutputStream();
            boolean annotate = random.nextInt(4) == 0;
            try (ObjectOutputStream out = new ObjectOutputStream(bytes) {
                protected void annotateClass(Class<?> c) throws IOException {
                    if (annotate) writeObject(pick("http://codebase/", null));
                }
            }) {
                if (random.nextInt(8) == 0) out.reset();
                out.writeObject(root);
            }
            StringBuilder line = new StringBuilder(HexFormat.of().formatHex(bytes.toByteArray()));
            for (int n = 0; n < 10; n++) line.append(' ').append(walk(root, "@java"));
            System.out.println(line);
        }
    }
}
