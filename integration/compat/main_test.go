// Package compat_test compares Holdfast with redis-server, redis-sentinel and Redis Cluster.
package compat_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
