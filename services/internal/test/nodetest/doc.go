// Package nodetest runs the server that ships inside a test.
//
// Each broker is [node.Serve] with the defaults of the real flags, and every call between brokers
// goes through its real encoding. Only the surroundings are replaced: the network, the log's disk,
// the bucket and the catalog's store are in memory, and under [Run] time is that of a synctest
// bubble. The bucket has the [Latency] of S3. The disk cache is in a temporary directory.
//
//	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
//		id := c.Create("logs/app", 1)[0]
//		c.Append(id, "one", "two")
//		c.Leader(id).Kill()
//		c.Settle()
//		c.Read(id, 0) // one, two
//	})
//
// A test waits with [Cluster.Settle] or [Cluster.Eventually], and with [Cluster.Advance] where time
// must pass. [Cluster.PauseJob] keeps a background job from changing what the test examines.
//
// The methods of [Cluster] call the API as a client does. A test of the broker itself calls below the
// API, with the methods of one [Node] or of several [Nodes].
//
// The catalog does not live in the brokers, so it stays available however many are killed.
//
// One goroutine starts, stops and kills the brokers. Clients may be used from any.
package nodetest
