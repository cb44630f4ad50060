// Package tableapi has the operations on the keys of tables. It combines the shards of a table, and package [table]
// serves each. Package [api] describes the steps that each operation takes. It has no locks.
package tableapi
