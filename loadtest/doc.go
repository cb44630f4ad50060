// Command loadtest starts a Varve cluster on this machine, runs a workload on it, faults
// included, and reports.
//
//	usage: go run ./loadtest WORKLOAD [--nodes 3] [--out DIR]
//
// The exit code is 0 only if every acknowledged record was verified. Otherwise the brokers'
// logs and data stay for a look. `varve bench` is the same for a cluster that runs already.
package main
