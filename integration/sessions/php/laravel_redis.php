<?php

// Laravel's connection to Redis, over Predis.

declare(strict_types=1);

use Illuminate\Container\Container;
use Illuminate\Redis\RedisManager;

require __DIR__ . '/application.php';
require 'Illuminate/autoload.php';

error_reporting(E_ALL & ~E_DEPRECATED); // this Laravel version predates PHP 8.2

return new RedisManager(new Container(), 'predis', ['options' => options(), 'default' => sentinels()]);
