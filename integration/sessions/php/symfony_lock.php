<?php

// An application that serializes requests with Symfony Lock over Predis.

declare(strict_types=1);

use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

require __DIR__ . '/application.php';
require 'Symfony/Component/Lock/autoload.php';

$locks = new LockFactory(new RedisStore(new Predis\Client(sentinels(), options())));

serve(function () use ($locks): int {
    $lock = $locks->createLock('lock', (float) getenv('LIFETIME'));
    if (!$lock->acquire()) {
        return 409;
    }
    try {
        work();
        $lock->refresh();
    } finally {
        $lock->release();
    }
    return 200;
});
