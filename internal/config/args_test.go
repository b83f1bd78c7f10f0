package config_test

import (
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// Flags follow redis-server's syntax and may be interleaved with files.
func TestArgs(t *testing.T) {
	files, flags, err := config.Args([]string{
		"redis.conf", "--daemonize", "no", "--supervised", "systemd", "other.conf", "--bind", "127.0.0.1", "-::1",
		"--save", "900", "1", "--port=7", "--requirepass", "--x", "--peers", "a=h:1", "third.conf", "--save", "", "--rename-command", "a", "b c",
	})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(files, []string{"redis.conf", "other.conf", "third.conf"}) {
		t.Errorf("files %q", files)
	}
	want := []config.Setting{
		{Name: "daemonize", Value: "no"},
		{Name: "supervised", Value: "systemd"},
		{Name: "bind", Value: "127.0.0.1 -::1"},
		{Name: "save", Value: "900 1"},
		{Name: "port", Value: "7"},
		{Name: "requirepass", Value: "--x"},
		{Name: "peers", Value: "a=h:1"},
		{Name: "save"},
		{Name: "rename-command", Value: `a "b c"`},
	}
	if !slices.Equal(flags, want) {
		t.Errorf("got  %q\nwant %q", flags, want)
	}
}
