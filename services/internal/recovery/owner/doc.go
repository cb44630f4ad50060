// Package owner protects a cluster from a restore that takes its bucket by mistake. It shows whether
// the cluster runs, and undoes a restore whose cluster has never served. Its objects exist from format level 4 on:
//
//	owners/<broker, in hex>.alive              the time at which a running broker last wrote it
//	owners/<generation>-all.archived           the time before which all shards are archived; see [Archived]
//	owners/<generation>-<cluster>.pending      the restored cluster has not served
//	owners/<generation>-<cluster>.blocked      it must not start, and its restore must not write
//	owners/<generation>-<cluster>.withdrawn    its objects may be deleted
//
// A restore writes "pending" before its claim. The cluster's first start deletes that, and then looks for
// "blocked". A take-back writes "blocked", and then looks for "pending". So at most one of them continues, and
// a lost "pending" only prevents a take-back. "Withdrawn" records the decision for a take-back that is repeated.
//
// The package has no locks.
package owner
