"""Settings, session pages, HTTP server and Redis client shared by the test applications in this
directory. The pages are documented in ../application_test.go."""

import os
import urllib.request
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

from redis import Redis
from redis.backoff import ExponentialBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import ConnectionError, TimeoutError
from redis.retry import Retry
from redis.sentinel import Sentinel

PORT = int(os.environ["PORT"])
LIFETIME = int(os.environ["LIFETIME"])  # seconds
DATABASE = int(os.environ["DB"])
MASTER_NAME = os.environ["MASTER_NAME"]


def addresses(name):
    """Returns the (host, port) pairs in the named environment variable."""
    return [(host, int(port)) for host, port in (a.split(":") for a in os.environ[name].split(","))]


SENTINELS = addresses("SENTINELS")

# Without retries, redis-py raises an error as soon as a connection breaks. Some libraries treat an
# error as an empty session, and Django then deletes the user's cookie.
RETRY_OPTIONS = {
    "retry": Retry(ExponentialBackoff(cap=0.5, base=0.05), 60),
    "retry_on_error": [ConnectionError, TimeoutError],
}


class RetryingRedis(Redis):
    """The client guide's replacement for RETRY_OPTIONS, with which redis-py 8 would keep dialing a
    dead master."""

    def execute_command(self, *args, **options):
        execute = super().execute_command
        retry = RETRY_OPTIONS["retry"]
        return retry.call_with_retry(lambda: execute(*args, **options), lambda error: None)


class Cluster:
    """A Redis Cluster client that is recreated after an error, because redis-py 4.3.4 cannot
    discover the new master once a node has died."""

    client = None

    def __getattr__(self, name):
        def call(*args, **options):
            nodes = [ClusterNode(*address) for address in addresses("CLUSTER")]
            client = self.client = self.client or RedisCluster(startup_nodes=nodes, socket_timeout=5)
            try:
                return getattr(client, name)(*args, **options)
            except Exception:
                self.client = None
                raise

        return call


def client():
    """Returns a client that discovers the master through Sentinel and retries on errors, or a Redis
    Cluster client if CLUSTER is set."""
    if "CLUSTER" in os.environ:
        return Cluster()
    return Sentinel(SENTINELS).master_for(MASTER_NAME, db=DATABASE, redis_class=RetryingRedis)


def handle_page(path, user, session, renew, end):
    """Returns the status and body of a page. session is a dictionary that the caller saves
    afterward. renew assigns a new session ID, and end deletes the session."""
    if path == "/slow-login":
        work()
    if path in ("/login", "/slow-login"):
        renew()
        session["user"], session["visits"] = user, 0
    elif "user" not in session:
        return 401, {}
    elif path == "/visit":
        session["visits"] += 1
    elif path == "/slow":
        work()
        session["visits"] += 1
    page = {"user": session["user"], "visits": session["visits"]}
    if path == "/logout":
        end()
    return 200, page


def work():
    """Runs the critical section or slow operation by requesting the URL in WORK."""
    urllib.request.urlopen(os.environ["WORK"]).close()


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *args):
        pass


def serve(application):
    """Serves a WSGI application until the process is killed."""
    make_server("127.0.0.1", PORT, application, Server, QuietHandler).serve_forever()
