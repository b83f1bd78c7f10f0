<?php

// Laravel with Redis sessions over Predis. Cache tags index each user's sessions so that they can
// be deleted together. A real application would have most of this file in its config directory.

declare(strict_types=1);

use Illuminate\Auth\GenericUser;
use Illuminate\Config\Repository;
use Illuminate\Contracts\Auth\Authenticatable;
use Illuminate\Contracts\Auth\UserProvider;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Http\Kernel as KernelContract;
use Illuminate\Cookie\Middleware\EncryptCookies;
use Illuminate\Foundation\Application;
use Illuminate\Foundation\Bootstrap\BootProviders;
use Illuminate\Foundation\Exceptions\Handler;
use Illuminate\Foundation\Http\Kernel;
use Illuminate\Http\JsonResponse;
use Illuminate\Http\Request;
use Illuminate\Session\Middleware\StartSession;

require __DIR__ . '/application.php';
require 'Illuminate/autoload.php';

restore_error_handler();
error_reporting(E_ALL & ~E_DEPRECATED); // this Laravel version predates PHP 8.2

final class WebKernel extends Kernel
{
    protected $bootstrappers = [BootProviders::class];
    protected $middleware = [EncryptCookies::class, StartSession::class];
}

/** Every user exists, and none has a password or a remember-me token. */
final class Users implements UserProvider
{
    public function retrieveById($id) { return new GenericUser(['id' => $id, 'remember_token' => null]); }
    public function retrieveByToken($id, $token) { return null; }
    public function updateRememberToken(Authenticatable $user, $token) {}
    public function retrieveByCredentials(array $credentials) { return null; }
    public function validateCredentials(Authenticatable $user, array $credentials) { return false; }
}

$app = new Application(sys_get_temp_dir());
$app->detectEnvironment(fn () => 'production');
$app->instance('config', new Repository([
    'app' => ['key' => str_repeat('k', 32), 'cipher' => 'AES-256-CBC', 'debug' => false],
    'auth' => [
        'defaults' => ['guard' => 'web'],
        'guards' => ['web' => ['driver' => 'session', 'provider' => 'users']],
        'providers' => ['users' => ['driver' => 'any']],
    ],
    'cache' => [
        'default' => 'redis',
        'prefix' => 'laravel',
        'stores' => ['redis' => ['driver' => 'redis', 'connection' => 'default']],
    ],
    'database' => ['redis' => ['client' => 'predis', 'options' => options(), 'default' => sentinels()]],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
    'session' => [
        'driver' => 'redis', 'connection' => 'default', 'lifetime' => getenv('LIFETIME') / 60, 'lottery' => [0, 100],
        'expire_on_close' => false, 'cookie' => 'laravel_session', 'path' => '/', 'domain' => null,
    ],
]));
$app->singleton(KernelContract::class, WebKernel::class);
$app->singleton(ExceptionHandler::class, Handler::class);
foreach (['Auth\Auth', 'Cache\Cache', 'Cookie\Cookie', 'Encryption\Encryption', 'Redis\Redis', 'Session\Session'] as $provider) {
    $app->register("Illuminate\\{$provider}ServiceProvider");
}
$app['auth']->provider('any', fn () => new Users());

/** Returns the tagged cache of a user's sessions. Flushing it logs the user out everywhere. */
function sessionsOf(string $user): Illuminate\Cache\TaggedCache
{
    return cache()->tags("sessions:$user");
}

// Creates, deletes and recreates cache entries and a lock, and returns all results. The key is as
// long as a session ID.
$app['router']->post('/cache', function () {
    [$cache, $key, $results] = [cache(), sha1('key'), []];
    foreach (['text', '', ['id' => 42], serialize(['id' => 42]), 42] as $value) {
        array_push($results, $cache->add($key, $value, 3600), $cache->add($key, 0, 3600), $cache->pull($key));
    }
    $lock = $cache->lock($key, 3600);
    array_push($results, $lock->get(), $lock->release(), $lock->get(), $lock->get(), $lock->release());
    array_push($results, $cache->forever($key, 1), $cache->increment($key), app('redis')->ttl("laravel:$key"));
    return new JsonResponse(['results' => $results]);
});

$app['router']->any('/{page?}', function (Request $request, string $page = '') {
    $session = $request->session();
    if (str_starts_with($page, 'slow')) {
        work();
    }
    if ($page === 'login' || $page === 'slow-login') {
        auth()->loginUsingId($request->query('user'));
        sessionsOf(auth()->id())->put($session->getId(), true, (int) getenv('LIFETIME'));
    } elseif (auth()->guest() || !sessionsOf(auth()->id())->has($session->getId())) {
        $session->flush();
        return new JsonResponse([], 401);
    } elseif ($page === 'slow-renew') {
        $session->regenerate(true);
        sessionsOf(auth()->id())->put($session->getId(), true, (int) getenv('LIFETIME'));
    }
    if ($page === 'visit' || $page === 'slow') {
        $session->increment('visits');
    }
    $response = new JsonResponse(['user' => auth()->id(), 'visits' => $session->get('visits', 0)]);
    if ($page === 'logout') {
        auth()->logout();
        $session->invalidate();
    } elseif ($page === 'everywhere') {
        sessionsOf(auth()->id())->flush();
    }
    return $response;
});

$kernel = $app->make(KernelContract::class);
$request = Request::capture();
$response = $kernel->handle($request);
$response->send();
$kernel->terminate($request, $response);
