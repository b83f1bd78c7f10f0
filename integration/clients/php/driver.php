<?php

// Shared workload of the PHP test drivers. See ../go/driver/driver.go for the protocol.

declare(strict_types=1);

const INTERVAL = 0.1; // seconds between increments
const REPLICA_READS = 20;

/** Returns the connection settings from the environment. */
function settings(): array
{
    return [
        'sentinels' => array_map(fn (string $a) => explode(':', $a), explode(',', getenv('SENTINELS'))),
        'master' => getenv('MASTER_NAME'),
        'user' => getenv('REDIS_USER') ?: null,
        'password' => getenv('REDIS_PASSWORD'),
        'sentinelUser' => getenv('SENTINEL_USER') ?: null,
        'sentinelPassword' => getenv('SENTINEL_PASSWORD') ?: null,
        'tls' => tls(),
        'key' => getenv('COUNTER_KEY'),
    ];
}

/** Returns the TLS stream context options, which are empty if TLS is disabled. */
function tls(): array
{
    return array_filter(
        ['cafile' => getenv('TLS_CA'), 'local_cert' => getenv('TLS_CERT'), 'local_pk' => getenv('TLS_KEY')],
    );
}

function emit(string ...$fields): void
{
    fwrite(STDOUT, implode(' ', $fields) . "\n");
}

function report(string $event, string $failed, callable $action): void
{
    try {
        emit($event, (string) (int) $action());
    } catch (Throwable $error) {
        emit($failed, $error::class, str_replace("\n", ' ', $error->getMessage()));
    }
}

function handle(string $request, callable $read, callable $readReplica): void
{
    if ($request === 'read') {
        report($request, "$request fail", $read);
        return;
    }
    for ($i = 1; $i < REPLICA_READS; $i++) {
        try {
            $readReplica();
        } catch (Throwable) {
            // Only the final read is reported.
        }
    }
    report($request, "$request fail", $readReplica);
}

/** Runs the workload. The callbacks take no arguments. */
function run(callable $increment, callable $read, callable $readReplica): void
{
    $increment();
    emit('ready', (string) (int) $read());
    $next = microtime(true);
    while (true) {
        $readable = [STDIN];
        $none = null;
        $pause = max(0, (int) (($next - microtime(true)) * 1e6));
        if (stream_select($readable, $none, $none, 0, $pause) > 0) {
            $request = trim((string) fgets(STDIN));
            if ($request === '' || $request === 'quit') {
                break;
            }
            handle($request, $read, $readReplica);
        } else {
            $next = microtime(true) + INTERVAL;
            report('ack', 'fail', $increment);
        }
    }
    emit('done');
}
