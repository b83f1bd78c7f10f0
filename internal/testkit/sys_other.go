//go:build !linux

package testkit

import (
	"errors"
	"os/exec"
	"syscall"
)

// KillWithParent only initializes cmd.SysProcAttr, because this system has no parent-death signal.
func KillWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{} }

// CPUSeconds is supported only on Linux.
func CPUSeconds(int) (float64, error) { return 0, errors.ErrUnsupported }

// ResidentBytes is supported only on Linux.
func ResidentBytes(int) (int64, error) { return 0, errors.ErrUnsupported }

func tmpfsFree(string) int64 { return 0 }
func execWithFilter()        {}

// The functions below are never called, because Sandbox skips the test on this system.

func withNamespaces(cmd *exec.Cmd) *exec.Cmd { return cmd }
func unshareHostname(*exec.Cmd)              {}
func unshareNetwork() error                  { return errors.ErrUnsupported }
func enterNetwork(int) error                 { return errors.ErrUnsupported }
