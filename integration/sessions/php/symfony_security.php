<?php

// Symfony sessions over Predis behind a firewall named "main". This file connects the listeners
// that SecurityBundle would configure.

declare(strict_types=1);

use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\HttpFoundation\{JsonResponse, Request};
use Symfony\Component\HttpFoundation\Session\Session;
use Symfony\Component\HttpFoundation\Session\Storage\{Handler\RedisSessionHandler, NativeSessionStorage};
use Symfony\Component\HttpKernel\{Controller\ControllerResolver, HttpKernel, KernelEvents};
use Symfony\Component\Security\Core\Authentication\Token\Storage\TokenStorage;
use Symfony\Component\Security\Core\User\InMemoryUserProvider;
use Symfony\Component\Security\Http\Authentication\AuthenticatorManager;
use Symfony\Component\Security\Http\Authenticator\JsonLoginAuthenticator;
use Symfony\Component\Security\Http\Event\LogoutEvent;
use Symfony\Component\Security\Http\EventListener\{SessionLogoutListener, SessionStrategyListener};
use Symfony\Component\Security\Http\Firewall\{ContextListener, LogoutListener};
use Symfony\Component\Security\Http\HttpUtils;
use Symfony\Component\Security\Http\Session\SessionAuthenticationStrategy;

require __DIR__ . '/application.php';
require 'Symfony/Component/Security/Http/autoload.php';

$users = new InMemoryUserProvider(array_fill_keys(['7', '42'], ['roles' => ['ROLE_USER']]));
$tokens = new TokenStorage();
$events = new EventDispatcher();
$events->addListener(KernelEvents::REQUEST, new ContextListener($tokens, [$users], 'main', null, $events));
$events->addListener(KernelEvents::REQUEST, new LogoutListener($tokens, new HttpUtils(), $events));
$events->addListener(LogoutEvent::class, fn (LogoutEvent $event) => $event->setResponse(new JsonResponse()));
$events->addSubscriber(new SessionStrategyListener(new SessionAuthenticationStrategy('migrate')));
$events->addSubscriber(new SessionLogoutListener());

$handler = new RedisSessionHandler(new Predis\Client(sentinels(), options()));
$session = new Session(new NativeSessionStorage(['use_strict_mode' => 0], $handler)); // see symfony.php
$request = Request::createFromGlobals();
$request->setSession($session);
$request->attributes->set('_controller', function () use ($request, $session, $users, $tokens, $events) {
    $path = $request->getPathInfo();
    if (str_starts_with($path, '/slow')) {
        work();
    }
    if ($path === '/login' || $path === '/slow-login') {
        $user = $users->loadUserByIdentifier($request->query->get('user'));
        $authenticator = new JsonLoginAuthenticator(new HttpUtils(), $users);
        (new AuthenticatorManager([], $tokens, $events, 'main'))->authenticateUser($user, $authenticator, $request);
    } elseif (!$tokens->getToken()) {
        return new JsonResponse(null, 401);
    } elseif ($path === '/slow-renew') {
        $session->migrate(true);
    }
    if ($path === '/visit' || $path === '/slow') {
        $session->set('visits', $session->get('visits') + 1);
    }
    return new JsonResponse(['user' => $tokens->getToken()->getUserIdentifier(), 'visits' => $session->get('visits')]);
});

try {
    $response = (new HttpKernel($events, new ControllerResolver()))->handle($request);
    if ($session->isStarted()) {
        $session->save();
    }
} catch (Throwable $error) {
    $response = new JsonResponse(['error' => $error->getMessage()], 500);
}
$response->send();
