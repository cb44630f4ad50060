// Package source reads what a migration needs from a Kafka cluster: topics, batches, groups and ACLs. It changes nothing there.
//
// A [Cluster] sends single requests, and keeps no position of its own. The caller repeats what fails.
package source
