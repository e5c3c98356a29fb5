"""One task, for Celery, rq and gunicorn."""

import os

from celery import Celery

import roles

app = Celery(broker=f"redis+socket://{os.environ['TRIAL']}/redis.sock")


@app.task(name="task")
def celery_task():
    task()


def task():
    roles.work("task")


def wsgi(environ, start_response):
    task()
    start_response("200 OK", [])
    return []
