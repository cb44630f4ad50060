// Package facade gives a protocol all operations of a broker in one value, and nothing that would let it skip an
// authorization. It has no logic and no locks.
package facade
