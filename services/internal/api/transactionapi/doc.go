// Package transactionapi has the operations on transactions, the calls between their coordinators and the leaders of
// shards, and the steps by which appends and commits join a transaction. Package [transaction] has the coordinator,
// and package [api] describes the steps that each operation takes. It has no locks.
package transactionapi
