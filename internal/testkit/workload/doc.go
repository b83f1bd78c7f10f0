// Package workload generates load on a cluster and checks the outcome: writers that detect lost
// writes, counters and bulk fills.
package workload
