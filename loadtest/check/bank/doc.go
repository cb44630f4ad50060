// Package bank is a workload of transactions, and its checker.
//
// Tellers move money between accounts: each transfer appends a debit and a credit to a stream of several shards,
// and some are aborted on purpose. One reader follows that stream, and a group copies it to a second one in
// transactions. All three views must have each committed transfer once and whole, and nothing of an aborted one.
//
// Applications do not need this package; they use package sdk.
package bank
