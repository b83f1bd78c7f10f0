package redisconf

// SentinelDirectives returns all sentinel.conf directives.
func SentinelDirectives() []SentinelDirective { return sentinelDirectives }
