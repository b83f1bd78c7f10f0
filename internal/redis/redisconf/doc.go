// Package redisconf knows the configuration files of Redis, Valkey and Sentinel: their grammar, and
// every directive of Redis 6 to 8 and Valkey 7 to 9 with what becomes of it here. Names, defaults
// and grammar are those of redis.io/docs/management/config and of CONFIG GET. The package opens no
// file by itself, and does not know how a node uses a value.
package redisconf
