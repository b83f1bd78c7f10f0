<?php

// Native PHP sessions with the phpredis handler, which locks a session for the duration of a
// request. All visitors share one session, so their requests are serialized.

declare(strict_types=1);

require __DIR__ . '/application.php';

ini_set('session.save_handler', 'redis');
ini_set('session.save_path', sprintf('tcp://%s?database=%s', getenv('REDIS_ADDR'), getenv('DB')));
ini_set('redis.session.locking_enabled', '1');
ini_set('redis.session.lock_expire', getenv('LIFETIME'));
ini_set('redis.session.lock_retries', '1');

serve(function (): int {
    session_id('shared');
    try {
        session_start();
    } catch (ErrorException $error) {
        if (str_contains($error->getMessage(), 'session lock')) {
            return 409;
        }
        throw $error;
    }
    work();
    session_write_close();
    return 200;
});
