// Package health finds out what is wrong with a broker and with its cluster, for
// `varve cluster status`, /readyz and the metrics.
//
// Each broker makes a [Report] of what only it can know: its untrusted replicas, the
// followers of the shards that it leads, and failures to archive. [Monitor.Cluster]
// combines the reports of all brokers with the shards' rows in the catalog.
//
// A report also names the fullest object of each limit that is three quarters used; see package fill.
//
// An election, a commit or a write counts as stuck only after five seconds. The broker that does the work measures
// that time, so a verdict does not depend on how often status is asked.
//
// Silence is never taken for health: a broker that does not answer counts as down. The
// package only reads, and nothing in the service acts on its results.
//
// The only lock that a caller waits for guards the result that the metrics last saw. It is never held during a call
// to another package.
package health
