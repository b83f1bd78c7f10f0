<?php

// Test driver for phpredis. RedisSentinel only queries Sentinels, so the application must handle
// failover: it uses a connection until it fails or returns READONLY, then queries them again.

declare(strict_types=1);

require __DIR__ . '/driver.php';

/** Holds connections to the current master and to a replica. */
final class Nodes
{
    private const TIMEOUT = 0.5; // connect and Sentinel query timeout in seconds

    private ?Redis $master = null;
    private ?Redis $replica = null;

    public function __construct(private array $settings)
    {
    }

    public function onMaster(callable $command): mixed
    {
        try {
            $this->master ??= $this->connect(fn (object $s) => $s->getMasterAddrByName($this->settings['master']));
            return $command($this->master);
        } catch (RedisException $error) {
            $this->master = null; // the master is down or was demoted (READONLY)
            throw $error;
        }
    }

    public function onReplica(callable $command): mixed
    {
        try {
            $this->replica ??= $this->connect(fn (object $s) => $this->anyReplica($s));
            return $command($this->replica);
        } catch (RedisException $error) {
            $this->replica = null;
            throw $error;
        }
    }

    private function anyReplica(object $sentinel): array|false
    {
        $healthy = array_filter($sentinel->slaves($this->settings['master']) ?: [], fn (array $r) => $r['flags'] === 'slave');
        if ($healthy === []) {
            return false;
        }
        $one = $healthy[array_rand($healthy)];
        return [$one['ip'], $one['port']];
    }

    /** Connects to the address returned by the first Sentinel that reports one. */
    private function connect(callable $query): Redis
    {
        foreach ($this->settings['sentinels'] as [$host, $port]) {
            try {
                $address = $query($this->sentinel($host, (int) $port));
                if ($address) {
                    return $this->dial($address[0], (int) $address[1], login($this->settings['user'], $this->settings['password']));
                }
            } catch (RedisException) {
                // Try the next Sentinel.
            }
        }
        throw new RedisException('no Sentinel returned a node address');
    }

    private function sentinel(string $host, int $port): RedisSentinel|SecureSentinel
    {
        $login = login($this->settings['sentinelUser'], $this->settings['sentinelPassword']);
        if ($this->settings['tls'] !== []) {
            return new SecureSentinel($this->dial($host, $port, $login));
        }
        $given = $login === [] ? [] : [$login]; // otherwise phpredis sends an empty AUTH
        return new RedisSentinel($host, $port, self::TIMEOUT, null, 0, self::TIMEOUT, ...$given);
    }

    private function dial(string $host, int $port, array $login): Redis
    {
        $redis = new Redis();
        if ($this->settings['tls'] === []) {
            $redis->connect($host, $port, self::TIMEOUT);
        } else {
            $redis->connect("tls://$host", $port, self::TIMEOUT, null, 0, 0, ['stream' => $this->settings['tls']]);
        }
        // Otherwise phpredis 5 may reconnect after it has sent a command, and then wait for the
        // reply on the new connection until the read times out.
        $redis->setOption(Redis::OPT_MAX_RETRIES, 0);
        if ($login !== []) {
            $redis->auth($login);
        }
        return $redis;
    }
}

/** Returns the AUTH arguments: none, a password, or a user and a password. */
function login(?string $user, ?string $password): array
{
    return array_values(array_filter([$user, $password]));
}

/** Replaces RedisSentinel, which supports no CA or client certificates before phpredis 6. */
final class SecureSentinel
{
    public function __construct(private Redis $redis)
    {
    }

    public function getMasterAddrByName(string $master): array|false
    {
        return $this->redis->rawCommand('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', $master);
    }

    public function slaves(string $master): array|false
    {
        $replicas = $this->redis->rawCommand('SENTINEL', 'REPLICAS', $master);
        return $replicas ? array_map(fn (array $r) => array_column(array_chunk($r, 2), 1, 0), $replicas) : false;
    }
}

$settings = settings();
$nodes = new Nodes($settings);

// phpredis throws for some error replies and returns false for the others.
function checked(Redis $redis, mixed $reply): mixed
{
    if ($reply === false) {
        throw new RedisException($redis->getLastError() ?? 'no reply');
    }
    return $reply;
}

run(
    increment: fn () => $nodes->onMaster(fn (Redis $r) => checked($r, $r->incr($settings['key']))),
    read: fn () => $nodes->onMaster(fn (Redis $r) => checked($r, $r->get($settings['key']))),
    readReplica: fn () => $nodes->onReplica(fn (Redis $r) => checked($r, $r->get($settings['key']))),
);
