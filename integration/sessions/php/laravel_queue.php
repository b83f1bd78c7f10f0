<?php

// Laravel's Redis queue. "dispatch N" queues the jobs 0 to N-1 as delayed jobs that are due.
// "work" runs Laravel's worker until the queue is empty, and prints the number of each job.

declare(strict_types=1);

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Queue\Job;
use Illuminate\Events\Dispatcher;
use Illuminate\Queue\Capsule\Manager;
use Illuminate\Queue\Worker;
use Illuminate\Queue\WorkerOptions;

$redis = require __DIR__ . '/laravel_redis.php';

final class PrintNumber
{
    public function fire(Job $job, array $data): void
    {
        echo $data['number'], "\n";
        $job->delete();
    }
}

/** Exits on the first error, which the worker would otherwise retry forever. */
final class ExitOnError implements ExceptionHandler
{
    public function report(Throwable $e): void
    {
        fwrite(STDERR, $e->getMessage() . "\n");
        exit(1);
    }

    public function shouldReport(Throwable $e): bool
    {
        return true;
    }

    public function render($request, Throwable $e): void
    {
    }

    public function renderForConsole($output, Throwable $e): void
    {
    }
}

$capsule = new Manager();
$capsule->getContainer()->instance('redis', $redis);
$capsule->addConnection(['driver' => 'redis', 'queue' => 'default', 'retry_after' => 600]);

if ($argv[1] === 'dispatch') {
    $due = new DateTimeImmutable('-1 minute');
    for ($number = 0; $number < (int) $argv[2]; $number++) {
        $data = ['number' => $number, 'padding' => str_repeat('x', 350)]; // about 600 bytes per job
        $capsule->getConnection()->later($due, PrintNumber::class, $data);
    }
    exit(0);
}
$queues = $capsule->getQueueManager();
$worker = new Worker($queues, new Dispatcher(), new ExitOnError(), fn () => false);
exit($worker->daemon('default', 'default', new WorkerOptions(sleep: 0, stopWhenEmpty: true)));
