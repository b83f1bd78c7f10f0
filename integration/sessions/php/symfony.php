<?php

// Symfony sessions with RedisSessionHandler over Predis.

declare(strict_types=1);

use Symfony\Component\HttpFoundation\JsonResponse;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Session\Session;
use Symfony\Component\HttpFoundation\Session\Storage\Handler\RedisSessionHandler;
use Symfony\Component\HttpFoundation\Session\Storage\NativeSessionStorage;

require __DIR__ . '/application.php';
require 'Symfony/Component/HttpFoundation/autoload.php';

$handler = new RedisSessionHandler(new Predis\Client(sentinels(), options()));
// In strict mode, PHP treats a read error as an unknown session and issues a new session ID.
$session = new Session(new NativeSessionStorage(['use_strict_mode' => 0], $handler));

/** Returns the response to a request. */
function respond(Request $request, Session $session): JsonResponse
{
    $session->start();
    $path = $request->getPathInfo();
    if ($path === '/login') {
        $session->invalidate();
        $session->replace(['user' => $request->query->get('user'), 'visits' => 0]);
    } elseif (!$session->has('user')) {
        return new JsonResponse([], 401);
    } elseif ($path === '/visit') {
        $session->set('visits', $session->get('visits') + 1);
    }
    $page = $session->all();
    if ($path === '/logout') {
        $session->invalidate();
    }
    $session->save();
    return new JsonResponse($page);
}

try {
    $response = respond(Request::createFromGlobals(), $session);
} catch (Throwable $error) {
    $response = new JsonResponse(['error' => $error->getMessage()], 500);
}
$response->send();
