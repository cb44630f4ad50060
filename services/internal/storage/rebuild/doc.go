// Package rebuild makes a shard's lost manifest again from the objects that are left. A restore and a repair
// both use it. It only reads, and has no locks.
package rebuild
