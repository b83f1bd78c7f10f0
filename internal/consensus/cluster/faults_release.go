//go:build !faults

package cluster

// hooks does nothing in builds without the "faults" tag.
type hooks struct{}

func (*hooks) watch(*host)              {}
func (*hooks) beforeAppend() error      { return nil }
func (*hooks) afterAppend() error       { return nil }
func (*hooks) partitioned(string) error { return nil }
func (*hooks) free(b int64) int64       { return b }
