<?php

// Laravel with Redis sessions over Predis. Cache tags index each user's sessions so that they can
// be deleted together. A real application would have most of this file in its config directory.

declare(strict_types=1);

use Illuminate\Config\Repository;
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

$app = new Application(sys_get_temp_dir());
$app->detectEnvironment(fn () => 'production');
$app->instance('config', new Repository([
    'app' => ['key' => str_repeat('k', 32), 'cipher' => 'AES-256-CBC', 'debug' => false],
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
foreach (['Cache\Cache', 'Cookie\Cookie', 'Encryption\Encryption', 'Redis\Redis', 'Session\Session'] as $provider) {
    $app->register("Illuminate\\{$provider}ServiceProvider");
}

/** Returns the tagged cache of a user's sessions. Flushing it logs the user out everywhere. */
function sessionsOf(string $user): Illuminate\Cache\TaggedCache
{
    return cache()->tags("sessions:$user");
}

$app['router']->any('/{page?}', function (Request $request, string $page = '') {
    $session = $request->session();
    if ($page === 'login') {
        $session->invalidate();
        $session->put(['user' => $request->query('user'), 'visits' => 0]);
        sessionsOf($session->get('user'))->put($session->getId(), true, (int) getenv('LIFETIME'));
    } elseif (!$session->has('user') || !sessionsOf($session->get('user'))->has($session->getId())) {
        $session->flush();
        return new JsonResponse([], 401);
    }
    $response = new JsonResponse($session->only(['user', 'visits']));
    if ($page === 'visit') {
        $session->increment('visits');
        $response = new JsonResponse($session->only(['user', 'visits']));
    } elseif ($page === 'logout') {
        $session->invalidate();
    } elseif ($page === 'everywhere') {
        sessionsOf($session->get('user'))->flush();
    }
    return $response;
});

$kernel = $app->make(KernelContract::class);
$request = Request::capture();
$response = $kernel->handle($request);
$response->send();
$kernel->terminate($request, $response);
