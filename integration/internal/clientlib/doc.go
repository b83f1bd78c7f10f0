// Package clientlib runs the client library programs in integration/clients against a deployment,
// injects faults, and measures outages and lost writes.
package clientlib
