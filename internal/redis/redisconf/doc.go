// Package redisconf parses Redis, Valkey and Sentinel configuration files, and lists every
// directive of Redis 6 to 8 and Valkey 7 to 9 along with how Holdfast handles it. Names, defaults
// and grammar follow redis.io/docs/management/config and CONFIG GET. The package performs no I/O
// itself and does not interpret values.
package redisconf
