package redisconf

// Subs returns all settings of a sentinel.conf.
func Subs() []Sub { return subs }
