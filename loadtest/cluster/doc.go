// Package cluster runs brokers as processes of their own, for programs that hurt them:
// each has a disk that forgets what was not synced and a clock that can jump, and every
// byte between them can be held up. What clients see is written down for package check.
//
//	clients --> network --> brokers --> disks that forget
//	  |            ^           +------> object store, which the caller runs
//	  v            +--- brokers
//	Notes --> check.History
//
//	c, err := cluster.New(ctx, cluster.Setting{...})    // nothing runs yet
//	err = c.Start(ctx)
//	c.Network.Cut(0, 1)
//	c.Brokers[2].Kill()
//	err = c.Close()
//
// It is the only launcher of broker processes for tests and benchmarks. Those
// that need no simulated disks start from [Plain], which has the product's defaults:
//
//	c := cluster.ForTest(t, cluster.Plain(cluster.Binary(t), t.TempDir(), 3, "--auto-create"))
//	c.Brokers[0].Options.Binary = previousRelease       // applies to the next start
//	err := c.Start(ctx)
//	err = c.Wipe()
//	out, err := c.Restore(ctx, "--snapshot", "1-1")
//
// [Single] and [Dev] make one broker whose address and directories the caller chooses.
//
// A [Network] and [Notes] are safe for concurrent use; a [Broker] has one master, and a
// [Retrier] is one client.
//
// Applications do not need this package; they use package sdk.
package cluster
