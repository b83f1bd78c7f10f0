"""A Celery worker, and a thread that sends it one job at a time. The counter is the number of jobs
that have run, so it reveals a job that runs twice. If the worker exits, so does the program."""

import itertools
import queue
import threading

from celery import Celery, signals

from driver import repeat

JOB_TIMEOUT = 20  # seconds

app = Celery()
app.config_from_object("settings", namespace="CELERY")

executions = itertools.count(1)
finished = queue.Queue()


@app.task(bind=True)
def job(self):
    finished.put((self.request.id, next(executions)))


def run_job():
    sent = job.delay()
    while True:
        job_id, count = finished.get(timeout=JOB_TIMEOUT)
        if job_id == sent.id:
            return count


@signals.worker_ready.connect
def start_sending(**_):
    threading.Thread(target=repeat, args=[run_job], daemon=True).start()


app.worker_main(["--quiet", "worker", "--pool=solo"])
