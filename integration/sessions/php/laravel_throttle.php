<?php

// An application with a per-user rate limit, using Laravel's Redis throttle.

declare(strict_types=1);

$redis = require __DIR__ . '/laravel_redis.php';

serve(fn (): int => $redis->throttle($_GET['user'])
    ->allow((int) getenv('LIMIT'))
    ->every((int) getenv('LIFETIME'))
    ->block(0)
    ->then(fn () => 200, fn () => 429));
