// Package harness provides the helpers that the integration test packages share. The helpers choose
// between short and full test runs, retry commands, wait for cluster state and inject faults.
package harness
