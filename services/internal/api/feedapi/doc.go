// Package feedapi has the operations on feeds, and the calls by which brokers send copies to each other. Package
// [feed] does the copying, and package [api] describes the steps that each operation takes. It has no locks.
package feedapi
