// Package catalog is the control plane's memory: typed rows, compare-and-swap
// transitions, and watched views over a small key-value store ([kvstore.KV]) that is
// implemented by etcdkv (embedded etcd) and memkv (tests).
//
// A [Catalog] itself reads the rows that every request needs: [Catalog.Namespace], [Catalog.Stream] and [Catalog.Shard].
// It also commits all transactions. Every other operation belongs to the handle of its subject, as in
// c.Streams().Create or c.Snapshots().List. handle.go lists the subjects.
//
// # What it owns
//
//	cluster                          id, generation, incarnation floor
//	level                            the format level alone, so that every transaction can compare it
//	counters/registrations           raised by every broker registration
//	counters/snapshots               numbers handed to snapshots
//	namespaces/NS                    defaults, state
//	quotas/NS                        limits of a namespace, see Quota
//	stream-counts/NS                 at least the number of its streams, if they are limited
//	shard-counts/, queue-counts/, name-counts/  the same for the other limits on rows
//	retentions/NS, retentions/NS/NAME  a new retention that hibernating shards have yet to apply
//	streams/NS/NAME                  incarnation, shards, configuration, created, request id
//	feeds/NS/NAME/INC, feed-added    the streams that are feeds, see FeedConfig
//	feed-purges/NS                   which purges the feeds of a namespace no longer need, see FeedPurges
//	feed-backlog/SHARD/TIME/SHARD    a hibernating source that is behind a feed, see FeedBacklog
//	queue-streams/NS/NAME, queue-index  the streams that have queues, and whether none is missing, see QueueIndex
//	migrations/NS/NAME/INCARNATION   a copy from Kafka whose shards are not open yet, see Migrations
//	queues-paused                    the time of the last undelete that paused a queue
//	deleted-copies/NS/NAME           the last deleted copy from Kafka, and whether it was promoted
//	grown                            the row of the stream that gained shards last
//	lifetimes/NS/NAME/INCARNATION    when a stream with a TTL or a time of expiry is deleted, see Deadline
//	deadlines/TIME/NS/NAME/INC       the same, in the order of time
//	holds/NS/NAME/INC/SHARD          a queue or a feed that keeps records beyond their time, see Hold
//	tombstones/NS/NAME               deleted through incarnation N; only goes up, until it is folded
//	last-fold                        when old tombstones were last moved to the bucket, see Folded
//	purges/NS/NAME/INCARNATION       a deleted incarnation that the bucket may still hold something of
//	purge-checks/NS/NAME/INCARNATION a finished purge whose objects are to be listed again
//	garbage/NS/NAME/INC/SHARD        a shard that may have garbage which no new leader would look for
//	garbage-audit                    progress of the pass that has every shard listed
//	shards/NS/NAME/INCARNATION/SHARD the assignment, see ShardRow
//	by-broker/ID/NS/NAME/INC/SHARD   the same row again, one copy for each member's broker
//	cuts/NS/NAME/INCARNATION/SHARD   how far a shard shares its records with earlier lineages, see Timelines
//	brokers/ID (lease)               a running broker's registration
//	kafka-brokers/NUMBER             the number and address by which Kafka clients know a broker
//	copies/STORAGE-ID                start count, boot nonce, synced position
//	features/NAME                    finalized at level
//	baseline-snapshot                no snapshot has been kept since the upgrade, see Baseline
//	expiries/TIME/NS/NAME/INC/SHARD  a hibernating shard with records that retention lets go then
//	snapshots/GENERATION-NUMBER-TOKEN  a snapshot and how far it is; its content lies in the bucket
//	packs/root                       the committed root of the index of packs, see PackRoot
//	packs/cuts/SHARD/LINEAGE         an abandon that the index does not hold yet, see PackCut
//	packs/purges/NS/NAME/INCARNATION a deleted incarnation that packs may hold, see PackPurge
//	packs/cut-added, packs/wanted    rewritten with every cut, and to ask for a round of the compactor
//	tokens/ID                        a client's token: its hash, scopes, expiry
//	access/...                       the version of the tokens, and the brokers' public keys
//	controller (lease)               the election
//	fitness                          which brokers are demoted
//	setback                          the catalog has lost changes, see Setback
//	clock                            the time that a broker with a verified clock reported last
//	restoring                        the catalog is being filled from a bucket
//	inherited                        the lineage below which nobody writes any more, on an operator's word
//	journal/head, journal/pending/KEY  how far the journal in the bucket has got, and the rows that it lacks
//	recovery/...                     purged names, streams that a restore left out, its hold on expiry, the folded floor
//	damage/shards/, damage/objects/  damage that brokers have met in the bucket, see Damage
//	backup/...                       the schedule, checks and failures of snapshots, and whether the restore has written objects
//	pages/BOUND NUL ID               cold rows of the folders that grow with the streams, see package paged
//	pages/enabled, pages/behind      whether there are pages, and whether packing keeps up
//
// NAME is escaped ('/' becomes '~') and numbers are 16 hex digits, so that no
// stream's prefix reaches another's keys. Segment lists, batches and positions
// never go in.
//
// # A shard's row
//
//	           first Grant(form)                Hibernate
//	Created ---------------------> Served <------------------> Hibernating <--- Filling
//	                                | ^      Grant(form, base)            Filled
//	                                +-+  Grant (members verbatim, epoch+1),
//	                                     ChangeMembers, Abandon (lineage+1, epoch+1)
//
// Every write compares the row's revision, and its bytes: a store that was rewound
// counts the same revisions again, for other writes. Whoever does not know the outcome of
// a write calls [Shards.Settle], which moves the revision before it says "failed".
//
// # Rules that hold
//
//   - Every transaction goes through one function, which adds the comparison of
//     the format level it was written for. An outdated writer's transaction fails
//     with [meta.ErrFormatLevel] and stores nothing.
//   - incarnation = max(clock in microseconds, tombstone + 1, cluster floor, folded floor), in
//     one transaction that also compares the tombstone and the floors that it read.
//   - A delete removes the stream, its shards and their by-broker copies, and
//     raises the tombstone, in one transaction.
//   - A stream has a row for each of its shards at every revision. It gains shards
//     in one transaction, and never loses one.
//   - A row is one JSON object, fields in a fixed order, its level inside. Reading
//     refuses unknown fields and whatever does not encode back to the same bytes.
//   - A row that does not decode is an error that names its key; it is never
//     treated as absent.
//
// # Errors
//
// [meta.ErrUnavailable]: nothing was applied. [meta.ErrUnknown]: may have been
// applied. [meta.ErrConflict]: somebody else wrote first; read again.
//
// # Concurrency
//
// A [Catalog] is safe for concurrent use. A [View] has one user. The goroutines that
// it starts serve one watch, one combined creation or one count of rows, and end with it.
//
// Applications do not need this package; they use package sdk.
package catalog
