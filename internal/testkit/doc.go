// Package testkit supports tests that use real processes. It builds holdfast, starts clusters,
// starts redis-server and redis-sentinel as reference implementations, and provides a raw RESP
// client.
//
// Every process is killed when the test that started it finishes. Helpers that do not return an
// error report failures through their testing.TB.
package testkit
