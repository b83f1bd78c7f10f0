//go:build !faults

package raftfsm

import "github.com/holdfast/holdfast/internal/command"

// crashFault does nothing in release builds.
func crashFault(*command.Call) {}
