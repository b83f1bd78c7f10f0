<?php

// Test driver for phpredis in cluster mode. It expects cluster-client-port addresses.

declare(strict_types=1);

require __DIR__ . '/driver.php';

/**
 * Wraps a RedisCluster and recreates it after an error or a redirection, as a web application does
 * per request. When the only master dies, phpredis does not query the replicas for the new topology.
 * Version 5.3 crashes if it is redirected away from a node that it knows only from a redirection.
 */
final class Nodes
{
    private const TIMEOUT = 1.0; // connect and read timeout in seconds

    private ?RedisCluster $cluster = null;

    public function __construct(private array $settings, private int $reads)
    {
    }

    public function run(callable $command): mixed
    {
        try {
            $this->cluster ??= $this->connect();
            $reply = $command($this->cluster);
            if ($reply === false) { // an error reply that phpredis does not throw
                throw new RedisClusterException($this->cluster->getLastError() ?? 'no reply');
            }
            if ($this->cluster->_redir() !== null) {
                $this->cluster = null;
            }
            return $reply;
        } catch (RedisClusterException $error) {
            $this->cluster = null;
            throw $error;
        }
    }

    private function connect(): RedisCluster
    {
        $seeds = array_map(fn (array $node) => implode(':', $node), $this->settings['sentinels']);
        $cluster = new RedisCluster(null, $seeds, self::TIMEOUT, self::TIMEOUT, false, $this->settings['password']);
        $cluster->setOption(RedisCluster::OPT_SLAVE_FAILOVER, $this->reads);
        return $cluster;
    }
}

$settings = settings();
$master = new Nodes($settings, RedisCluster::FAILOVER_NONE);
$replicas = new Nodes($settings, RedisCluster::FAILOVER_DISTRIBUTE_SLAVES);

run(
    increment: fn () => $master->run(fn (RedisCluster $r) => $r->incr($settings['key'])),
    read: fn () => $master->run(fn (RedisCluster $r) => $r->get($settings['key'])),
    readReplica: fn () => $replicas->run(fn (RedisCluster $r) => $r->get($settings['key'])),
);
