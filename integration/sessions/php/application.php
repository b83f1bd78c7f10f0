<?php

// Settings, native session pages and Predis options shared by the test applications in this
// directory. The pages are documented in ../application_test.go.

declare(strict_types=1);

require 'Predis/autoload.php';

ini_set('session.gc_maxlifetime', getenv('LIFETIME'));
ini_set('session.gc_probability', '0');

// Turn warnings into exceptions. Otherwise PHP only warns if it cannot read or store a session, and
// continues with an empty one.
set_error_handler(function (int $level, string $message): bool {
    if ((error_reporting() & $level) === 0) {
        return false; // suppressed by Predis, which tries the next Sentinel
    }
    throw new ErrorException($message);
});

/** Returns the Predis options for discovering the master through Sentinel. */
function options(): array
{
    return [
        'replication' => 'sentinel',
        'service' => getenv('MASTER_NAME'),
        'parameters' => ['database' => (int) getenv('DB')],
    ];
}

/** Returns the Sentinel addresses as Predis URIs. */
function sentinels(): array
{
    return array_map(fn (string $address) => "tcp://$address", explode(',', getenv('SENTINELS')));
}

/** Handles the request using the configured session handler. */
function handleRequest(): void
{
    try {
        session_start();
        [$status, $page] = page(parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH));
        if (session_status() === PHP_SESSION_ACTIVE) {
            session_write_close();
        }
    } catch (Throwable $error) {
        [$status, $page] = [500, ['error' => $error->getMessage()]];
    }
    http_response_code($status);
    echo json_encode($page);
}

/** Returns the status and the body of a page. */
function page(string $path): array
{
    if (str_starts_with($path, '/slow')) {
        work();
    }
    if ($path === '/login' || $path === '/slow-login') {
        session_regenerate_id(true);
        $_SESSION = ['user' => $_GET['user'], 'visits' => 0];
    } elseif (!isset($_SESSION['user'])) {
        return [401, (object) []];
    } elseif ($path === '/visit' || $path === '/slow') {
        $_SESSION['visits']++;
    } elseif ($path === '/slow-renew') {
        session_regenerate_id(true);
    }
    $page = $_SESSION;
    if ($path === '/logout') {
        session_destroy();
    }
    return [200, $page];
}

/** Responds with the status that $visit returns. */
function serve(callable $visit): void
{
    try {
        [$status, $page] = [$visit(), (object) []];
    } catch (Throwable $error) {
        [$status, $page] = [500, ['error' => $error->getMessage()]];
    }
    http_response_code($status);
    echo json_encode($page);
}

/** Runs the critical section or slow operation by requesting the URL in WORK. */
function work(): void
{
    file_get_contents(getenv('WORK')); // the error handler turns a failure into an exception
}
