// Package restore makes a new cluster from the bucket of an old one.
//
// A restore goes through these states, and can be repeated after a stop in any of them:
//
//	empty catalog -> restoring -> bucket claimed -> old deletes waited out -> rows written -> restored
//
// Nothing is created or claimed before the source bucket is known to hold a cluster. The new
// cluster's generation is higher than that of every object that it takes over. The package prints
// nothing and has no locks.
package restore
