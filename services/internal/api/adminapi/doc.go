// Package adminapi has an operator's operations: brokers, features, health, background jobs, shards, snapshots,
// quotas, tokens, statistics and cost. Package [api] describes the steps that each of them takes.
//
// # Locks
//
// One mutex lets only one call at a time scan the states of all shards. It is taken before the locks of the broker.
package adminapi
