// Package sessions lists the Redis-backed session, lock, rate limiter and job queue libraries that
// Holdfast is tested with. Its tests run each library in a small web application while the cluster
// fails over.
//
// The applications are grouped by language. Those in go/ form a separate module, so that Holdfast
// does not depend on their libraries.
package sessions

// Library describes a library and the application that exercises it.
type Library struct {
	Name    string
	Version string
	Program string   // script file or Go package directory of the application
	Args    []string // application arguments
	Popular bool     // always tested; other libraries are tested only with HOLDFAST_FULL
	// PyPI is set if a Python application runs with the packages that integration/stacks pins,
	// rather than with Debian's older ones.
	PyPI bool
	// Direct is set for libraries without Sentinel support. They connect to a node whose
	// replica-mode is set to "forward".
	Direct bool
	// Everywhere is set if the application can log a user out of all sessions.
	Everywhere bool
	// LosesJobs is set for queues that lose a job if the connection breaks while a worker is
	// fetching it.
	LosesJobs bool
}

// Spring is the Program of the Spring Boot application in integration/stacks.
const Spring = "spring"

// Libraries lists the session libraries. Like the other lists, it follows the order in
// docs/reference/libraries.md.
var Libraries = []Library{
	{Name: "connect-redis over ioredis", Version: "7.1.1", Program: "node/express.js", Args: []string{"connect-redis7", "ioredis"}},
	{Name: "connect-redis over node-redis", Version: "7.1.1", Program: "node/express.js", Args: []string{"connect-redis7", "redis"}},
	{Name: "connect-redis over ioredis", Version: "8.1.0", Program: "node/express.js", Args: []string{"connect-redis8", "ioredis"}, Popular: true},
	{Name: "connect-redis over node-redis", Version: "8.1.0", Program: "node/express.js", Args: []string{"connect-redis8", "redis"}},
	{Name: "connect-redis over node-redis", Version: "9.0.0", Program: "node/express.js", Args: []string{"connect-redis9", "redis"}},
	{Name: "connect-redis over node-redis", Version: "10.0.0", Program: "node/express.js", Args: []string{"connect-redis10", "redis"}, Popular: true},
	{Name: "koa-redis", Version: "4.0.1", Program: "node/koa.js"},
	{Name: "@fastify/session", Version: "11.1.3", Program: "node/fastify.js"},
	{Name: "@hapi/catbox-redis", Version: "7.1.0", Program: "node/hapi.js"},
	{Name: "@keyv/redis", Version: "5.1.6", Program: "node/stores.js", Args: []string{"keyv"}, Popular: true},
	{Name: "unstorage", Version: "1.17.6", Program: "node/stores.js", Args: []string{"unstorage"}},
	{Name: "Better Auth with Redis storage", Version: "1.7.30", Program: "node/better-auth.js"},
	{Name: "Spring Session's indexed repository", Version: "4.2.0", Program: Spring, Args: []string{"--spring.session.data.redis.repository-type=indexed"}, Everywhere: true},
	{Name: "scs with goredisstore", Version: "2.9.0", Program: "go/scs", Popular: true},
	{Name: "gofiber/storage/redis", Version: "3.4.3", Program: "go/fiber"},
	{Name: "gin-contrib/sessions", Version: "1.0.4", Program: "go/gin", Direct: true},
	{Name: "boj/redistore", Version: "1.4.1", Program: "go/redistore", Direct: true},
	{Name: "phpredis session handler", Version: "5.3.7", Program: "php/phpredis.php", Popular: true, Direct: true},
	{Name: "Predis session handler", Version: "1.1.10", Program: "php/predis.php"},
	{Name: "Symfony RedisSessionHandler over Predis", Version: "5.4", Program: "php/symfony.php", Popular: true},
	{Name: "Laravel session and cache tags over Predis", Version: "8.83", Program: "php/laravel.php", Popular: true, Everywhere: true},
	{Name: "Django sessions with django-redis", Version: "5.2.0", Program: "python/django_app.py", Popular: true, Everywhere: true},
	{Name: "Flask-Session", Version: "0.3.2", Program: "python/flask_app.py", Popular: true},
	{Name: "cachelib", Version: "0.9.0", Program: "python/stores.py", Args: []string{"cachelib"}},
	{Name: "Beaker", Version: "1.11.0", Program: "python/beaker_app.py"},
	{Name: "dogpile.cache", Version: "1.1.8", Program: "python/stores.py", Args: []string{"dogpile"}},
	{Name: "redis-rack", Version: "2.1.2", Program: "ruby/redis_rack.rb"},
	{Name: "Rails sessions in RedisCacheStore", Version: "6.1", Program: "ruby/rails_cache.rb", Popular: true},
}

// Clusters lists the session libraries that are tested with Redis Cluster clients.
var Clusters = []Library{
	{Name: "connect-redis over ioredis", Version: "8.1.0", Program: "node/express.js", Args: []string{"connect-redis8", "ioredis-cluster"}, Popular: true},
	{Name: "gofiber/storage/redis over go-redis", Version: "3.4.3", Program: "go/fiber", Popular: true},
	{Name: "Flask-Session over redis-py", Version: "0.3.2", Program: "python/flask_app.py", Popular: true},
	{Name: "phpredis session handler", Version: "5.3.7", Program: "php/phpredis.php", Popular: true},
}

// Locks lists the distributed lock libraries.
var Locks = []Library{
	{Name: "redlock", Version: "4.2.0", Program: "node/locks.js", Args: []string{"redlock4"}, Popular: true},
	{Name: "redlock", Version: "5.0.0-beta.2", Program: "node/locks.js", Args: []string{"redlock5"}, Popular: true},
	{Name: "redsync", Version: "4.18.1", Program: "go/redsync", Popular: true},
	{Name: "Laravel's cache locks over Predis", Version: "8.83", Program: "php/laravel_lock.php", Popular: true},
	{Name: "Symfony Lock over Predis", Version: "5.4", Program: "php/symfony_lock.php", Popular: true},
	{Name: "phpredis session locks", Version: "5.3.7", Program: "php/phpredis_lock.php", Direct: true},
	{Name: "django-redis", Version: "5.2.0", Program: "python/locks.py", Args: []string{"django-redis"}},
	{Name: "dogpile.cache", Version: "1.1.8", Program: "python/locks.py", Args: []string{"dogpile"}},
}

// Limits lists the rate limiter libraries.
var Limits = []Library{
	{Name: "rate-limiter-flexible", Version: "11.4.0", Program: "node/limits.js", Args: []string{"rate-limiter-flexible"}, Popular: true},
	{Name: "rate-limit-redis", Version: "6.0.1", Program: "node/limits.js", Args: []string{"rate-limit-redis"}, Popular: true},
	{Name: "@fastify/rate-limit", Version: "11.2.0", Program: "node/limits.js", Args: []string{"@fastify/rate-limit"}},
	{Name: "Better Auth", Version: "1.7.30", Program: "node/limits.js", Args: []string{"better-auth"}},
	{Name: "Laravel's throttle over Predis", Version: "8.83", Program: "php/laravel_throttle.php"},
	{Name: "django-redis counters", Version: "5.2.0", Program: "python/counters.py"},
	{Name: "rack-attack", Version: "6.6.1", Program: "ruby/rack_attack.rb", Popular: true},
}

// Queues lists the job queue libraries.
var Queues = []Library{
	{Name: "Bull", Version: "4.16.5", Program: "node/bull.js", Popular: true},
	{Name: "Sidekiq", Version: "6.4.1", Program: "ruby/sidekiq.rb", Popular: true, LosesJobs: true},
}
