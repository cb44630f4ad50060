// Command disaster is `make disaster`: all machines of a cluster are gone, and another one
// goes on from the bucket alone.
//
//	usage: go run ./loadtest/chaos/disaster [-store minio,versity] [-beat 4s] [-small 2000] [-seed N]
//
//	first     three brokers under load; streams are trimmed, deleted and made again; the
//	          power of all fails at once, and every data directory is lost
//	drill     before that, it is restored into another prefix, and then in place by mistake,
//	          after which it takes its bucket back
//	damage    one byte of an object is flipped: fsck must name it, and a restore must lose
//	          nothing if it can be derived from other objects
//	second    restored from the bucket; what clients had sent is held against what it has
//	third     restored from the same bucket while the second one still runs: neither harms
//	          the other
//	fourth    restored as a snapshot of the second one has it
//	fifth     restored from a backup copy that was made of the fourth one under load, after
//	          that cluster and its object store are lost
//
// Beside the busy streams there are thousands of small ones, whose records share packs, and a few
// whose large records get segments. Some are trimmed, deleted and created again. Package bank moves
// money in transactions during the power failure, the snapshot and the copy.
//
// Each cluster has processes, disks and ports of its own, and reaches the object store
// through a front of its own, which keeps a log of what was asked of it.
//
//	clients --> brokers --> front --> MinIO, or Versity's gateway
//	   |                      |
//	   +----- what was sent --+-- what was asked --> checks, one line each
//
// A record that had been acknowledged by a quorum and had not reached the bucket is gone;
// the line of its shard says which these were. None that was acknowledged as archived may
// be. The exit code is 0 only if every check holds.
//
// The package's system tests run a short form, and restore from copies that `rclone sync` has
// made of a live bucket.
package main
