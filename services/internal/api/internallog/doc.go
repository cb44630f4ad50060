// Package internallog keeps the records of a coordinator, of groups or of transactions, in an internal stream. It has no locks.
package internallog
