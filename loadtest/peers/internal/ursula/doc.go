// Package ursula runs a cluster of Ursula, a server of the Durable Streams protocol that replicates with Raft, and a
// MinIO for its archive.
package ursula
