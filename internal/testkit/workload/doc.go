// Package workload generates load on a cluster and checks the outcome: writers that detect lost
// writes, counters, bulk fills and linearizability histories.
package workload
