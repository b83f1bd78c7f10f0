package config

// ValueOf returns a directive's value, even if it is secret.
func ValueOf(d Directive, c *Config) string { return d.kind.get(c) }
