<?php

// Native PHP sessions with the Predis handler.

declare(strict_types=1);

require __DIR__ . '/application.php';

(new Predis\Session\Handler(new Predis\Client(sentinels(), options())))->register();
handleRequest();
