// Package planner reads a bucket and decides what a cluster that continues from it would hold. A restore,
// a verification, a backup copy and the adoption of a left-out stream all begin with the same [Plan].
//
// # Steps of [Read]
//
//  1. Read the journal and the snapshots, and list the manifests, segments, packs and tombstones.
//  2. Give each incarnation a fate: restored, deleted, reserved for later, or discarded.
//  3. Choose the archive mark of each restored shard, and check that its objects exist. If they do not,
//     or if later segments exist, put the shard together from what is left.
//  4. Choose each stream's settings, and judge whether they are proven to be the newest.
//
// Read writes nothing. [Plan.Rewrite] stores a manifest, in the new cluster's lineage, for each shard that
// differs from every mark in the bucket. [Plan.Copy] copies a plan's objects to another bucket.
//
// # Invariants
//
//   - No object of an earlier cluster is changed or deleted.
//   - Damage to one shard's objects is a loss of that shard, and never an error of the plan.
//   - What an earlier restore discarded does not count: its cuts and its journal say where each shard continued.
//   - An object counts as missing only if a request for its key says so.
//
// The package prints nothing. Its goroutines end with the call that starts them.
package planner
