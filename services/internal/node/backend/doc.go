// Package backend opens the state that a server shares with its cluster, the catalog and the
// bucket, and checks that both belong to the same cluster as the data directory. A server and a
// restore both begin here.
//
// A cluster recognizes its bucket by its claim, not by the URL. So a bucket may be reached under
// another URL or be copied whole, and a mistyped, unmounted, emptied or outdated one is refused. One broker
// writes the claim, once, when the cluster is created.
//
// A catalog of an earlier release is raised to [catalog.BaselineLevel] before anything else of the broker starts, so
// no other package deals with a lower level.
//
// Nothing but a claim is written to or deleted from a bucket until the claim has been found in
// it and the catalog has been compared with it, or after the claim was lost. The exception is a bucket that an operator adopts: it gets a root
// of the packs before the claim. The only lock is a leaf, around the file of the last upload.
package backend
