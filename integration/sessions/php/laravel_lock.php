<?php

// An application that serializes requests with a Laravel cache lock.

declare(strict_types=1);

use Illuminate\Cache\RedisStore;

$redis = require __DIR__ . '/laravel_redis.php';

serve(function () use ($redis): int {
    $lock = (new RedisStore($redis))->lock('lock', (int) getenv('LIFETIME'));
    // get releases the lock when the callback returns.
    return $lock->get(fn () => work()) === false ? 409 : 200;
});
