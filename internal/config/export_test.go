package config

// ValueOf is the value of a directive, secrets too.
func ValueOf(d Directive, c *Config) string { return d.kind.get(c) }
