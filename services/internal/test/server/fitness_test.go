package server_test

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// promisedPause is the simulated time after which clients are served as if a faulty broker were dead.
const promisedPause = 30 * time.Second

func partialFault(name string) nodetest.PartialFault {
	all := nodetest.PartialFaults()
	return all[slices.IndexFunc(all, func(f nodetest.PartialFault) bool { return f.Name == name })]
}

func controllerSeenBy(c *nodetest.Cluster, n *nodetest.Node) *nodetest.Node {
	id, err := n.Catalog.Elections().Controller(c.Context())
	if err != nil {
		c.T.Fatal(err)
	}
	return c.Node(id)
}

// leadersSeenBy returns the leader of every shard that is awake, internal ones included.
func leadersSeenBy(c *nodetest.Cluster, n *nodetest.Node) map[meta.ShardID]meta.BrokerID {
	leaders := map[meta.ShardID]meta.BrokerID{}
	for row, err := range n.Catalog.Shards().EachServed(c.Context()) {
		if err != nil {
			c.T.Fatal(err)
		}
		leaders[row.ID] = row.Leader.Broker
	}
	return leaders
}

func epochsSeenBy(c *nodetest.Cluster, n *nodetest.Node, ids []meta.ShardID) (sum meta.Epoch) {
	for _, id := range ids {
		row, err := n.Catalog.Shard(c.Context(), id)
		if err != nil {
			c.T.Fatal(err)
		}
		sum += row.Epoch
	}
	return sum
}

func answersReady(c *nodetest.Cluster, n *nodetest.Node) bool {
	response, _, err := n.Client.Do(c.Context(), http.MethodGet, "/readyz", nil, nil)
	return err == nil && response.StatusCode == http.StatusOK
}

func demotions(n *nodetest.Node) float64 { return n.Scrape()["varve_broker_demotions_total"] }

// restartExited does what a service manager does.
func restartExited(c *nodetest.Cluster) {
	for _, n := range c.Nodes {
		if n.Exited() {
			_ = n.Wait()
			n.Start()
		}
	}
}

func TestABrokerThatHalfWorksDoesNoMoreHarmThanADeadOne(t *testing.T) {
	roles := []string{"controller", "catalog's leader", "plain broker"}
	for _, fault := range nodetest.PartialFaults() {
		for i, role := range nodetest.Sized(roles, roles[:1]) {
			t.Run(fault.Name+"/"+role, func(t *testing.T) {
				t.Parallel()
				nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: i == 2}, func(t *testing.T, c *nodetest.Cluster) {
					if got := controllerSeenBy(c, c.Any()); got != c.Nodes[0] {
						t.Fatalf("the controller is %s, want the first broker", got.ID)
					}
					c.Nodes[1].LeadCatalog()
					checkOneFaultyBroker(t, c, fault, c.Nodes[i], c.Nodes[(i+2)%3])
				})
			})
		}
		if fault.Part == "" {
			continue
		}
		t.Run(fault.Name+"/all brokers", func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) { checkSharedFault(t, c, fault) })
		})
	}
}

func checkOneFaultyBroker(t *testing.T, c *nodetest.Cluster, fault nodetest.PartialFault, victim, sound *nodetest.Node) {
	load := startMixedLoad(c, victim)
	load.during(8 * time.Second)
	end := fault.Begin(victim)
	load.during(promisedPause)

	epochs := epochsSeenBy(c, sound, load.shards)
	for range 4 {
		if err := load.round(5 * time.Second); err != nil {
			t.Errorf("%v after the fault began: %v", promisedPause, err)
			break
		}
		time.Sleep(3 * time.Second)
	}
	if elections := epochsSeenBy(c, sound, load.shards) - epochs; elections > 0 {
		t.Errorf("%d more elections, want leadership to have settled", elections)
	}
	for _, n := range c.Nodes {
		ready := answersReady(c, n)
		if n != victim && !ready {
			t.Errorf("broker %s is not ready, want only broker %s to be affected", n.ID, victim.ID)
		}
		if ready || fault.Part == fitness.Bucket {
			load.checkHTTP(n)
		}
	}
	if fault.Part != "" {
		checkDemoted(t, c, fault.Part, victim, sound)
	}

	end()
	restartExited(c)
	if time.Sleep(50 * time.Second); fault.Part != "" && fault.Name != "one cut link" {
		if got := victim.Broker.Fitness().Own(); got.State != fitness.Recovering || !answersReady(c, victim) {
			t.Errorf("50s after the fault the broker is %+v, want it ready and recovering", got)
		}
	}
	c.Within(30*time.Second, "the broker is fit again", func() bool { return !victim.Broker.Fitness().Own().Demoted() })
	if err := load.round(5 * time.Second); err != nil {
		t.Errorf("after the fault: %v", err)
	}
	load.checkNothingLost()
	load.stop()
	c.Eventually("the broker leads again", func() bool {
		return slices.Contains(slices.Collect(maps.Values(leadersSeenBy(c, sound))), victim.ID)
	})
	if n := demotions(sound); n > 0 {
		t.Errorf("the sound broker %s was demoted %v times, want never", sound.ID, n)
	}
}

func checkDemoted(t *testing.T, c *nodetest.Cluster, part fitness.Part, victim, sound *nodetest.Node) {
	for id, leader := range leadersSeenBy(c, sound) {
		if leader == victim.ID {
			t.Errorf("the faulty broker leads shard %s, want none", id)
			break
		}
	}
	if controller := controllerSeenBy(c, sound); controller == nil || controller == victim {
		t.Error("no sound broker is the controller")
	}
	if victim.LeadsCatalog() {
		t.Error("the faulty broker leads the catalog")
	}
	health, err := sound.Client.Health.GetClusterHealth(c.Context(), &varvev1.GetClusterHealthRequest{})
	if err != nil {
		t.Fatal(err)
	}
	names := func(text string) bool {
		return strings.Contains(text, "broker "+string(victim.ID)+" is demoted") && strings.Contains(text, string(part))
	}
	if !slices.ContainsFunc(health.GetProblems(), names) || health.GetOfflineShards() > 0 {
		t.Errorf("status has %d offline shards and the problems %q, want none offline, and the %s of broker %s", health.GetOfflineShards(), health.GetProblems(), part, victim.ID)
	}
	listed, err := sound.Client.Cluster.ListBrokers(c.Context(), &varvev1.ListBrokersRequest{})
	if err != nil {
		t.Fatal(err)
	}
	isVictim := func(b *varvev1.Broker) bool {
		return b.GetId() == string(victim.ID) && b.GetDemotion().GetPart() == string(part)
	}
	if !slices.ContainsFunc(listed.GetBrokers(), isVictim) {
		t.Errorf("the brokers are %v, want %s demoted for its %s", listed.GetBrokers(), victim.ID, part)
	}
	if got := victim.Scrape()[`varve_broker_demoted{part="`+string(part)+`"}`]; got != 1 {
		t.Errorf("varve_broker_demoted for the %s = %v, want 1", part, got)
	}
}

func checkSharedFault(t *testing.T, c *nodetest.Cluster, fault nodetest.PartialFault) {
	load := startMixedLoad(c, c.Any())
	load.during(8 * time.Second)
	epochs := epochsSeenBy(c, c.Any(), load.shards)
	var ends []func()
	for _, n := range c.Nodes {
		ends = append(ends, fault.Begin(n))
	}
	load.during(40 * time.Second)
	// Without a catalog, every broker stops leading and is not ready, whatever its fitness.
	hasCatalog := !c.Any().Broker.Registry().CutOff()
	for _, n := range c.Nodes {
		if hasCatalog && !answersReady(c, n) {
			t.Errorf("broker %s is not ready, want all ready during a shared fault", n.ID)
		}
	}
	for _, end := range ends {
		end()
	}
	load.during(20 * time.Second)
	load.checkNothingLost()
	for _, n := range c.Nodes {
		if got := demotions(n); got > 0 {
			t.Errorf("broker %s was demoted %v times, want never", n.ID, got)
		}
	}
	if elections := epochsSeenBy(c, c.Any(), load.shards) - epochs; hasCatalog && elections > 0 {
		t.Errorf("%d elections, want none", elections)
	}
}

// A demoted broker still counts toward the quorum, and leads what no other broker can.
func TestADemotedBrokerKeepsShardsWithOneReplica(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/log", 1)[0]
		c.Append(id, "one")
		victim := c.Leader(id)
		defer partialFault("refusing bucket").Begin(victim)()
		c.Eventually("the broker is demoted", func() bool { return victim.Broker.Fitness().Own().Demoted() })
		c.Append(id, "two")
		if got := c.Read(id, 0); !slices.Equal(got, []string{"one", "two"}) || c.Leader(id) != victim {
			t.Errorf("records = %q from broker %s, want both from broker %s", got, c.Leader(id).ID, victim.ID)
		}
	})
}

func TestADemotedBrokerPassesRequestsOnWithTheCallersRights(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, c *nodetest.Cluster) {
		victim, id := c.Nodes[1], c.Create("app/old", 1)[0]
		c.Archive(id, "archived")
		c.AwaitHibernation(id)
		reader, err := c.Any().SDK().CreateToken(c.Context(), "reader", []string{"read:app/*"}, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer partialFault("refusing bucket").Begin(victim)()
		c.Eventually("the broker is demoted", victim.Broker.Replaceable)
		for _, test := range []struct {
			token, method, path string
			status              int
			body                string
		}{
			{reader.Secret, http.MethodGet, "app/old", http.StatusOK, "archived"},
			{"", http.MethodGet, "app/old", http.StatusUnauthorized, ""},
			{reader.Secret, http.MethodDelete, "app/old", http.StatusForbidden, ""},
			{c.RootToken, http.MethodPut, "app/new", http.StatusCreated, ""},
		} {
			response, body, err := victim.ClientWith(test.token).Do(c.Context(), test.method, "/v1/stream/"+test.path, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			if response.StatusCode != test.status || !strings.Contains(string(body), test.body) {
				t.Errorf("%s %s = %d %q, want %d %q", test.method, test.path, response.StatusCode, body, test.status, test.body)
			}
			if at, err := response.Location(); err == nil && at.Host != victim.Address {
				t.Errorf("Location = %s, want the address that the client has used", at)
			}
			if got := response.Header["Cache-Control"]; len(got) != 1 {
				t.Errorf("Cache-Control = %q, want one value", got)
			}
		}
		if deleted, err := victim.SDK().DeleteStream(c.Context(), "app/old", 0); err != nil || !deleted.Safe {
			t.Errorf("delete = %+v, %v; want its tombstone in the bucket", deleted, err)
		}
	})
}

// The other brokers' reports must not keep a dead leader in place until its lease expires.
func TestAKilledLeaderIsReplacedBeforeItsLeaseExpires(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		victim := c.Nodes[2]
		id := c.LedBy(victim, "app/log")
		c.Advance(10 * time.Second)
		victim.Kill()
		c.Append(id, "after")
		if _, registered := c.Any().Broker.Registry().Find(victim.ID); !registered {
			t.Error("the append has waited for the end of the dead broker's lease")
		}
	})
}

// Two of five brokers are split off, and all reach the catalog. Every shard has a quorum on one side.
func TestLeadersSettleOnBothSidesOfASplit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 5}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("app/log", 20)
		c.Fill(ids, 1)
		c.Advance(10 * time.Second)
		for _, few := range c.Nodes[:2] {
			for _, many := range c.Nodes[2:] {
				defer c.Cut(few, many)()
				defer c.Cut(many, few)()
			}
		}
		time.Sleep(promisedPause)
		epochs := epochsSeenBy(c, c.Any(), ids)
		time.Sleep(promisedPause)
		if elections := epochsSeenBy(c, c.Any(), ids) - epochs; elections > 0 {
			t.Errorf("%d more elections, want leadership to have settled", elections)
		}
	})
}

// A member of etcd that cannot reach the leader loses its lease before the link counts as cut.
func TestABrokerThatIsCutOffFromTheControllerAndTheCatalogIsNamed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(_ *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("n/s", 3)[0], "a")
		c.Advance(10 * time.Second)
		controller := controllerSeenBy(c, c.Any())
		stranded, third := controller.Others()[0], controller.Others()[1]
		controller.LeadCatalog()
		defer c.Cut(controller, stranded)()
		defer c.Cut(stranded, controller)()
		reconnect := stranded.CutCatalog()
		c.Within(30*time.Second, "the broker is demoted for its access to the catalog", func() bool {
			s := third.Broker.Fitness().Verdict()[stranded.ID]
			return s.State == fitness.Failing && s.Part == fitness.Catalog
		})
		c.Within(10*time.Second, "the third broker leads the catalog", third.LeadsCatalog)
		reconnect()
		c.Within(30*time.Second, "both ends of the link are demoted for it", func() bool {
			v := third.Broker.Fitness().Verdict()
			return v[stranded.ID].Part == fitness.Network && v[controller.ID].Part == fitness.Network
		})
	})
}

func TestProbesOfTheBucketEndWhenAllBrokersFindItSlow(t *testing.T) {
	latency := &nodetest.Latency{Read: 400 * time.Millisecond, Write: 400 * time.Millisecond}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		puts := func() float64 { return c.Any().Scrape()[`varve_bucket_requests_total{operation="put"}`] }
		idle := puts()
		end := c.BucketOutage()
		c.Eventually("the bucket is probed", func() bool { return puts() > idle+3 })
		end()
		time.Sleep(3 * time.Minute)
		before := puts()
		time.Sleep(3 * time.Minute)
		if more := puts() - before; more > 0 {
			t.Errorf("an idle broker has made %v more uploads, want none", more)
		}
	})
}

// When the network returns, probes and the connections for replication come back in any order.
func TestTheEndOfASharedOutageOfTheNetworkMovesNoLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("app/log", 3)
		c.Fill(ids, 1)
		c.Advance(10 * time.Second)
		epochs := epochsSeenBy(c, c.Any(), ids)
		for outage := range 20 {
			var ends []func()
			for _, n := range c.Nodes {
				ends = append(ends, partialFault("cannot dial out").Begin(n))
			}
			time.Sleep(15*time.Second + time.Duration(outage)*130*time.Millisecond)
			for _, end := range ends {
				end()
			}
			askForLeaders(c, ids, 2*time.Second)
			time.Sleep(8 * time.Second)
			if elections := epochsSeenBy(c, c.Any(), ids) - epochs; elections > 0 {
				t.Fatalf("%d elections after outage %d, want none", elections, outage)
			}
		}
	})
}

// askForLeaders has every broker look for the shards' leaders again and again, as it does for waiting clients.
func askForLeaders(c *nodetest.Cluster, ids []meta.ShardID, d time.Duration) {
	ctx, cancel := context.WithTimeout(c.Context(), d)
	defer cancel()
	var askers sync.WaitGroup
	for _, n := range c.Nodes {
		for _, id := range ids {
			askers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
					_, _ = n.Broker.FindLeader(ctx, id)
				}
			})
		}
	}
	askers.Wait()
}
