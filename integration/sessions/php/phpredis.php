<?php

// Native PHP sessions with the phpredis handler for either a single server or Redis Cluster. If
// LOCKING is set, a request fails while another request is using its session.

declare(strict_types=1);

require __DIR__ . '/application.php';

if (getenv('CLUSTER')) {
    ini_set('session.save_handler', 'rediscluster');
    ini_set('session.save_path', http_build_query(['seed' => explode(',', getenv('CLUSTER')), 'timeout' => 5, 'read_timeout' => 5]));
} else {
    ini_set('session.save_handler', 'redis');
    ini_set('session.save_path', sprintf('tcp://%s?database=%s', getenv('REDIS_ADDR'), getenv('DB')));
}
if (getenv('LOCKING')) {
    ini_set('redis.session.locking_enabled', '1');
    ini_set('redis.session.lock_expire', getenv('LIFETIME'));
    ini_set('redis.session.lock_retries', '1');
}
handleRequest();
