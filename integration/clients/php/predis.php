<?php

// Test driver for Predis.

declare(strict_types=1);

require __DIR__ . '/driver.php';
require 'Predis/autoload.php';

/**
 * Returns a client with the full Sentinel list. Predis permanently drops unresponsive Sentinels
 * from its list, so the client must eventually be recreated. PHP applications usually create one
 * per request anyway.
 */
function connect(array $settings): Predis\Client
{
    $factory = new Predis\Connection\Factory();
    $sentinels = array_map(
        // Predis 1.1 accepts a Sentinel password only on a preconstructed connection.
        fn (array $a) => $factory->create([
            'host' => $a[0], 'port' => (int) $a[1], 'timeout' => 0.5, 'password' => $settings['sentinelPassword'],
        ]),
        $settings['sentinels'],
    );
    $client = new Predis\Client($sentinels, [
        'replication' => 'sentinel',
        'service' => $settings['master'],
        'parameters' => ['password' => $settings['password']],
    ]);
    $client->getConnection()->setRetryLimit(3); // default: 20
    $client->getConnection()->setRetryWait(100); // ms; default: 1000
    return $client;
}

/** Runs the command. After a failure, the next call creates a new client. */
function with(?Predis\Client &$client, array $settings, string $command): mixed
{
    try {
        $client ??= connect($settings);
        return $client->$command($settings['key']);
    } catch (Predis\PredisException $error) {
        $client = null;
        throw $error;
    }
}

// A client reads from a replica until it writes, and then from the master.
$settings = settings();
$writer = null;
$reader = null;
run(
    increment: function () use (&$writer, $settings) { return with($writer, $settings, 'incr'); },
    read: function () use (&$writer, $settings) { return with($writer, $settings, 'get'); },
    readReplica: function () use (&$reader, $settings) { return with($reader, $settings, 'get'); },
);
