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
// A [Network] and [Notes] are safe for concurrent use; a [Broker] has one master, and a
// [Retrier] is one client.
//
// Applications do not need this package; they use package sdk.
package cluster
