// Package harness provides the helpers that the integration test packages share: scheduling of the
// short and long forms, retrying clients, waits on cluster state, and fault injection.
package harness
