// Package cost counts the work of the main operations, and compares it with testdata/costs.txt.
// It has only tests. They have the build tag "cost", and "make test-cost" runs them.
// One more test checks how much stack an HTTP connection keeps after an append.
//
// Each operation gets its own cluster of three brokers with the product's defaults, in memory and
// in simulated time, so the counts do not depend on the speed or the load of the machine.
// To add an operation, list it in operations and run "make test-cost ARGS=-update".
//
// # The columns
//
// Each is a count for one unit of the operation, such as a record or a stream, summed over the brokers:
//
//   - allocations: heap allocations of the whole process, including the client and the simulated network, disk,
//     catalog and bucket
//   - log-bytes: bytes written to the log and its checkpoints, including padding
//   - zero-bytes: bytes of the writes that have only zeroes, which reserve space for the log or erase records
//   - log-reads: reads of the log's files and checkpoints
//   - syncs: syncs of the log's files and directories
//   - messages: replication messages, notices and HTTP requests from one broker to another
//   - proposals: transactions in the catalog, and grants and revocations of its leases; etcd can commit several
//     concurrent transactions together
//   - bucket-requests: requests to the bucket, with one for each page of a listing
//
// The counts include the background jobs that run during a measurement, except the allocations of a replay from the bucket. So that one run of a job does not fail a
// count near zero, a whole measurement may differ by 2 proposals, 2 bucket requests, 3 syncs, 3 reads, 6 messages and 4 KiB.
// The test does not count other system calls, copied bytes, reads of the catalog, or the work of TLS and etcd. An update
// also records changes from 3% on, which do not fail the test. ARGS='-v -run TestCost/append-kafka' prints the
// counts of the matching rows.
package cost
