<?php

// The arguments are "phpredis" or "predis", and "node", "sentinel" or "cluster".

declare(strict_types=1);

require 'Predis/autoload.php';

function connect(string $client): object
{
    $nodes = explode(',', getenv('NODES'));
    $login = ['app', getenv('PASSWORD')];
    $parameters = array_combine(['username', 'password'], $login);
    $urls = array_map(fn (string $node) => "tcp://$node", $nodes);

    switch ($client) {
        case 'phpredis node':
            [$host, $port] = explode(':', $nodes[0]);
            $redis = new Redis();
            $redis->connect($host, (int) $port);
            $redis->auth($login);
            return $redis;
        case 'phpredis cluster':
            return new RedisCluster(null, $nodes, 30, 30, false, $login);
        case 'predis cluster':
            return new Predis\Client($urls, ['cluster' => 'redis', 'parameters' => $parameters]);
    }

    // Predis 1.1 accepts a Sentinel password only on a preconstructed connection.
    $factory = new Predis\Connection\Factory();
    $query = '?password=' . getenv('SENTINEL_PASSWORD');
    $sentinels = array_map(fn (string $url) => $factory->create($url . $query), $urls);
    return new Predis\Client($sentinels, [
        'replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => $parameters,
    ]);
}

$client = connect("$argv[1] $argv[2]");

// CODE FROM THE GUIDE

while ($line = fgets(STDIN)) {
    try {
        logOutEverywhere($send, trim($line));
        echo "ok\n";
    } catch (Exception $error) {
        echo $error->getMessage(), "\n";
    }
}
