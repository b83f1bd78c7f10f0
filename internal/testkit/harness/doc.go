// Package harness provides the helpers that the integration test packages share. They select the
// short or long form of a test, retry commands, wait for cluster state and inject faults.
package harness
