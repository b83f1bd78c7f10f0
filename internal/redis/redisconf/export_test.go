package redisconf

// SentinelDirectives returns all sentinel.conf directives.
func SentinelDirectives() []Sub { return sentinelDirectives }
