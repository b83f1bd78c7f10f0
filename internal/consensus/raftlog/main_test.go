package raftlog_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.TestDriver = logstore.Driver{}
	m.Run()
}
