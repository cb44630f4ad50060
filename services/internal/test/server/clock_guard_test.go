package server_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

// withoutStoreTime gives the brokers a bucket that has no clock, as a directory has none.
func withoutStoreTime(_ *nodetest.Node, o *node.Options) {
	o.Bucket = struct{ bucket.Bucket }{o.Bucket}
}

// onlyClock returns the options of a broker that has no other clock to compare its own with.
func onlyClock(clock *brokertest.SkewedClock) nodetest.Options {
	return nodetest.Options{}.With(withoutStoreTime, nodetest.Clock(clock.Now))
}

// restartAll stops every broker, calls between, and starts them again.
func restartAll(c *nodetest.Cluster, between func()) {
	for _, n := range c.Nodes {
		c.Must(n.Stop())
	}
	between()
	c.Start()
}

func firstOffset(c *nodetest.Cluster, id meta.ShardID) meta.Offset {
	return brokertest.StartOf(c.T.(*testing.T), c.Leader(id), id)
}

func TestWrongClockAtStartExpiresNothing(t *testing.T) {
	for name, o := range map[string]nodetest.Options{
		"one broker":          {Tune: withoutStoreTime},
		"a store with a time": {},
		"hibernating":         {Tune: withoutStoreTime, Flags: []string{"--hibernate-after=10s"}},
		"all brokers wrong":   {Tune: withoutStoreTime, Brokers: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock, j := &brokertest.SkewedClock{}, &brokertest.Journal{}
				o.Logger = j.Logger()
				c := nodetest.Start(t, o.With(nodetest.Clock(clock.Now)))
				id := c.Nodes[0].CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 7 * 24 * time.Hour})
				c.Nodes.Archive(id, "0")
				time.Sleep(time.Minute)
				for _, v := range []string{"1", "2"} { // The second start must not trust what the first one did.
					restartAll(c, func() { clock.Set(brokertest.Month) })
					time.Sleep(30 * time.Second)
					c.Nodes.Archive(id, v)
					time.Sleep(time.Minute)
					for _, n := range c.Nodes {
						if err := n.Broker.Clock().ExpirySuspended(); err == nil || brokertest.MetricSum(n.Broker, "varve_expiry_suspended") != 1 || !j.Has("varve clock confirm") {
							t.Errorf("broker %s: suspended = %v, want it in the state, the metric and the log", n.ID, err)
						}
					}
				}
				brokertest.Want(t, c.Nodes.Read(id, 0), "0", "1", "2")
			})
		})
	}
}

func TestExpiryResumesAfterALongStop(t *testing.T) {
	for name, tc := range map[string]struct {
		options nodetest.Options
		resume  func(*nodetest.Cluster)
	}{
		"the store agrees": {},
		"an operator confirms one broker": {options: nodetest.Options{Brokers: 3, Tune: withoutStoreTime}, resume: func(c *nodetest.Cluster) {
			if _, err := c.Nodes[0].Broker.Clock().Confirm(c.T.Context()); err != nil {
				c.T.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, tc.options)
				id := c.Nodes[0].CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 10 * time.Minute})
				c.Nodes.Archive(id, "old")
				restartAll(c, func() { time.Sleep(20 * time.Minute) })
				time.Sleep(10 * time.Second)
				if r := c.Nodes.Append(id, "new"); time.Since(time.UnixMicro(int64(r.Time))).Abs() > time.Minute {
					t.Errorf("append time = %v, want the present", time.UnixMicro(int64(r.Time)))
				}
				if tc.resume != nil {
					time.Sleep(time.Minute)
					if got := firstOffset(c, id); got != 0 {
						t.Fatalf("first offset while expiry is suspended = %d, want 0", got)
					}
					tc.resume(c)
				}
				time.Sleep(20 * time.Second)
				if got := firstOffset(c, id); got == 0 {
					t.Error("the old record has not expired")
				}
				for _, n := range c.Nodes {
					if err := n.Broker.Clock().ExpirySuspended(); err != nil {
						t.Errorf("broker %s: %v", n.ID, err)
					}
				}
			})
		})
	}
}

func TestRunningBrokersVerifyOneThatWasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Tune: withoutStoreTime})
		c.Nodes.Archive(c.Nodes[0].Create("logs/app"), "0")
		n := c.Nodes[2]
		n.Restart(5 * time.Minute)
		brokertest.Await(t, 15*time.Second, "expiry to resume", func() bool {
			return n.Broker.Clock().ExpirySuspended() == nil
		})
	})
}

func TestTheStoreRefutesAClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &brokertest.SkewedClock{}
		n := nodetest.StartNode(t, nodetest.Options{Tune: nodetest.Clock(clock.Now)})
		id := n.Create("logs/app")
		clock.Set(20 * time.Minute)
		time.Sleep(70 * time.Minute)
		if err := n.Broker.Clock().ExpirySuspended(); err == nil || !strings.Contains(err.Error(), "object store") {
			t.Errorf("suspended = %v, want the store's clock as the reason", err)
		}
		if r := n.Append(id, "0"); time.Since(time.UnixMicro(int64(r.Time))).Abs() > time.Second {
			t.Errorf("append time = %v, want the store's time %v", time.UnixMicro(int64(r.Time)), time.Now())
		}
	})
}

func TestRecordsAppendedUnderASlowClockDoNotExpireEarly(t *testing.T) {
	for name, wrong := range map[string][]bool{"one broker": {true}, "the leader": {true, false, false}, "both followers": {false, true, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clocks := make([]brokertest.SkewedClock, len(wrong))
				ownClocks := func(n *nodetest.Node, o *node.Options) { o.Now = clocks[n.ID[0]-'a'].Now }
				c := nodetest.Start(t, nodetest.Options{Brokers: len(wrong)}.With(withoutStoreTime, ownClocks))
				id := c.Nodes[0].CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 7 * 24 * time.Hour})
				time.Sleep(15 * time.Second)
				for i := range clocks {
					if wrong[i] {
						clocks[i].Set(-brokertest.Month)
					}
				}
				time.Sleep(15 * time.Second)
				c.Nodes.Read(id, 0)
				c.Lead(c.Nodes[0], id)
				if r := c.Nodes.Archive(id, "0"); time.Since(time.UnixMicro(int64(r.Time))).Abs() > time.Minute {
					t.Errorf("append time = %v, want about %v", time.UnixMicro(int64(r.Time)), time.Now())
				}
			})
		})
	}
}

func TestRecordsDatedInTheFutureStillExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &brokertest.SkewedClock{}
		n := nodetest.StartNode(t, onlyClock(clock))
		id := n.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 10 * time.Minute})
		clock.Set(120 * brokertest.Month)
		n.Archive(id, "future")
		clock.Set(0)
		time.Sleep(10 * time.Second)
		n.Archive(id, "dated like the one before")
		time.Sleep(9 * time.Minute)
		if got := brokertest.StartOf(t, n, id); got != 0 {
			t.Errorf("first offset within the retention = %d, want 0", got)
		}
		brokertest.Await(t, 12*time.Minute, "both records to expire", func() bool {
			return brokertest.StartOf(t, n, id) == 2
		})
	})
}

func TestARestartAfterAQuietPeriodSuspendsNoExpiry(t *testing.T) {
	for name, tc := range map[string]struct {
		age   time.Duration
		crash bool
	}{
		"a clean stop":                     {},
		"a crash, with a retention by age": {age: brokertest.Month, crash: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, nodetest.Options{Tune: withoutStoreTime})
				n.Archive(n.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: tc.age}), "0")
				for range 2 { // The stream is not used after the first restart.
					time.Sleep(20 * time.Minute)
					if tc.crash {
						n.Kill()
					} else if err := n.Stop(); err != nil {
						t.Fatal(err)
					}
					n.Start()
					if err := n.Broker.Clock().ExpirySuspended(); err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}

func TestASuspensionMattersOnlyWithARetentionByAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &brokertest.SkewedClock{}
		n := nodetest.StartNode(t, onlyClock(clock))
		n.Archive(n.Create("logs/kept"), "0")
		clock.Set(brokertest.Month)
		check := func(when string, want bool) {
			t.Helper()
			time.Sleep(11 * time.Minute)
			if got := n.Broker.Clock().ExpiresByAge(); got != want || n.Broker.Clock().ExpirySuspended() == nil {
				t.Errorf("%s: ExpiresByAge = %v, want %v; suspended = %v, want a reason", when, got, want, n.Broker.Clock().ExpirySuspended())
			}
		}
		check("without a retention", false)
		id := n.CreateWith("logs/aging", catalog.StreamConfig{RetentionAge: brokertest.Month})
		n.Archive(id, "0")
		check("with a retention", true)
		if _, _, err := n.Broker.Delete(n.Cluster().Context(), id.Stream, 0); err != nil {
			t.Fatal(err)
		}
		check("after the delete", false)
	})
}

func TestCorrectingASlowClockExpiresNothingEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &brokertest.SkewedClock{}
		n := nodetest.StartNode(t, onlyClock(clock))
		id := n.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 7 * 24 * time.Hour})
		n.Archive(id, "fresh")
		for _, offset := range []time.Duration{-brokertest.Month, 0} {
			time.Sleep(time.Minute)
			clock.Set(offset)
			if _, err := n.Broker.Clock().Confirm(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		if got := brokertest.StartOf(t, n, id); got != 0 {
			t.Errorf("first offset = %d, want 0", got)
		}
	})
}
