// Package durable sends loads of many small streams to servers of the Durable Streams HTTP protocol:
// creations with a first append ([Streams.Create]), one writer for each stream ([Writers]), and reads
// of whole streams ([Readers]). The requests are spread over all nodes, as behind a load balancer.
//
// The content of a record follows from its stream and its position, so [Streams] only has to count the
// acknowledged records. Every read is compared with them byte by byte. Appends carry the protocol's
// producer headers, so a request that fails is sent again, and must still be stored once.
//
// A set of streams serves one load at a time. The caller measures time and resources.
package durable
