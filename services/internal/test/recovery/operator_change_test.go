package recovery_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// ask makes a call that is written as "Service/Procedure JSON". The answer has no spaces.
func ask(c *nodetest.Cluster, call string) (status int, answer string) {
	procedure, request, _ := strings.Cut(call, " ")
	status, answer = c.Any().CallJSON(strings.Replace(procedure, "/", "Service/", 1), request)
	return status, strings.ReplaceAll(answer, " ", "")
}

type change func(*nodetest.Cluster)

// calls makes calls in order. RECEIPT stands for the receipt in the previous answer.
func calls(list ...string) change {
	return func(c *nodetest.Cluster) {
		receipt := ""
		for _, call := range list {
			status, answer := ask(c, strings.Replace(call, "RECEIPT", receipt, 1))
			if status != http.StatusOK {
				c.T.Fatalf("%s = %s, want success", call, answer)
			}
			if found := regexp.MustCompile(`"receipt":("[^"]+")`).FindStringSubmatch(answer); found != nil {
				receipt = found[1]
			}
		}
	}
}

// toAllBrokers sends a Kafka request, which only the group's coordinator accepts.
func toAllBrokers(request kmsg.Request) change {
	return func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			_, err := n.DialKafka().Do(request)
			c.Must(err)
		}
	}
}

func TestARestoreHasWhatAnOperatorHasJustChanged(t *testing.T) {
	const (
		stream, group = `{"stream":"default/s"`, `{"stream":"default/s","group":"g"`
		member        = `{"group":"default/g","streams":["default/s"],"member":"m"}`
		commit        = `Group/CommitPositions ` + group + `,"commits":[{"offset":1}]}`
		positions     = `Group/ListPositions ` + stream + `}`
		configure     = `Queue/ConfigureQueue ` + group + `,"settings":{"maxAttempts":7}}`
		describe      = `Queue/DescribeQueue ` + group + `}`
		letters       = `Queue/ListDeadLetters ` + group + `}`
		appendOne     = `Stream/Append ` + stream + `,"shard":0,"records":[{"value":"eA=="}]}`
		get           = `Catalog/GetStream ` + stream + `}`
	)
	none, rejected := calls(), calls(`Queue/Receive `+group+`,"wait":"5s"}`, `Queue/Reject `+group+`,"receipts":[RECEIPT]}`)
	consumed := calls(`Consumer/JoinGroup `+member, `Consumer/LeaveGroup `+member, commit)
	joined := func(c *nodetest.Cluster) {
		consumed(c)
		toAllBrokers(&kmsg.JoinGroupRequest{
			Group: "g", SessionTimeoutMillis: 6000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		})(c)
		c.Advance(20 * time.Second) // The member's session ends.
	}
	for name, tt := range map[string]struct {
		prepare, change change
		// The change makes a text appear in the answer to a question, or disappear from it.
		question, text string
	}{
		"create a stream":    {none, calls(`Catalog/CreateStream {"stream":"default/new"}`), `Catalog/ListStreams {"namespace":"default"}`, "new"},
		"create with a TTL":  {none, calls(`Catalog/CreateStream {"stream":"default/new","ttl":"900s"}`), `Catalog/GetStream {"stream":"default/new"}`, "900s"},
		"update a stream":    {none, calls(`Catalog/UpdateStream ` + stream + `,"settings":{"retentionRecords":77}}`), get, `"77"`},
		"grow":               {none, calls(`Growth/GrowStream ` + stream + `,"shards":3}`), get, `"shards":3`},
		"close":              {none, calls(`Closing/CloseStream ` + stream + `}`), get, `"closed":true`},
		"delete a stream":    {none, calls(`Catalog/DeleteStream ` + stream + `}`), get, `"shards"`},
		"create a namespace": {none, calls(`Catalog/CreateNamespace {"namespace":"new"}`), `Catalog/ListNamespaces {}`, "new"},
		"set a quota":        {none, calls(`Quota/SetQuota {"namespace":"default","quota":{"streams":77}}`), `Quota/GetQuota {"namespace":"default"}`, `"77"`},
		"trim":               {none, calls(`Stream/Trim ` + stream + `,"before":1}`), `Stream/CheckTail ` + stream + `}`, `"start`},
		"fence":              {none, calls(`Stream/Fence ` + stream + `,"token":"x","strict":true}`), appendOne, "fence"},
		"reset a group":      {calls(commit), calls(`Group/CommitPositions ` + group + `,"rewind":true,"commits":[{"offset":0}]}`), positions, `"offset":"1"`},
		"forget a position":  {calls(commit), calls(`Group/CommitPositions ` + group + `,"commits":[{"forget":true}]}`), positions, `"g"`},
		"delete positions":   {consumed, calls(`Consumer/DeleteGroup {"group":"default/g"}`), positions, `"g"`},
		"delete a group":     {consumed, calls(`Consumer/DeleteGroup {"group":"default/g"}`), `Consumer/ListGroups {}`, "default/g"},
		"create a queue":     {none, calls(configure), describe, `"maxAttempts":7`},
		"pause a queue":      {calls(configure), calls(`Queue/ConfigureQueue ` + group + `,"settings":{"paused":true}}`), describe, `"paused":true`},
		"delete a queue":     {calls(configure), calls(`Queue/DeleteQueue ` + group + `}`), describe, `"maxAttempts":7`},
		"discard a letter":   {rejected, calls(`Queue/DiscardDeadLetters ` + group + `,"all":true}`), letters, "record"},
		"redrive a letter":   {rejected, calls(`Queue/RedriveDeadLetters ` + group + `,"all":true}`), letters, "record"},
		"delete a snapshot":  {none, calls(`Cluster/DeleteSnapshot {"snapshot":"1-1"}`), `Cluster/ListSnapshots {"snapshot":"1-1"}`, "kept"},
		"delete a transactional id": {
			calls(`Transaction/InitTransactions {"id":"default/x","timeout":"60s"}`), calls(`Transaction/AbortTransaction {"id":"default/x","delete":true}`),
			`Transaction/DescribeTransaction {"id":"default/x"}`, `"timeout"`,
		},
		"reset over Kafka": {joined, toAllBrokers(&kmsg.OffsetCommitRequest{Version: 2, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "s", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}},
		}}), positions, `"offset":"1"`},
		"delete an offset over Kafka": {consumed, toAllBrokers(&kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{
			{Topic: "s", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}},
		}}), positions, `"g"`},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				c.LedBy(c.Nodes[1], "default/s") // The calls go to another broker.
				tt.prepare(c)
				c.Snapshot()
				_, before := ask(c, tt.question)
				tt.change(c)
				c.Kill()
				c, _ = c.Restored(c.Bucket, restore.Options{})
				if _, after := ask(c, tt.question); strings.Contains(before, tt.text) == strings.Contains(after, tt.text) {
					t.Errorf("want %s in only one answer to %s\nbefore the change: %s\nafter the restore: %s", tt.text, tt.question, before, after)
				}
			})
		})
	}
}

func TestAnOperatorsChangesSucceedWithoutTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(_ *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Any(), "t/s")
		defer c.BucketOutage()()
		calls(
			`Token/CreateToken {"name":"x","scopes":["read:t"]}`, `Catalog/CreateStream {"stream":"t/new"}`, `Stream/Trim {"stream":"t/s","before":1}`,
			`Queue/ConfigureQueue {"stream":"t/s","group":"g","settings":{"paused":true}}`, `Closing/CloseStream {"stream":"t/s"}`,
		)(c)
	})
}

func TestCommitsAndMassCreationDoNotWaitForTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Any(), "t/s")
		resume := c.PauseJob(job.Journal)
		objects := 0
		for i := range 50 {
			if c.Create(fmt.Sprint("t/s", i), 1); i == 10 {
				objects = len(c.Keys(""))
			}
		}
		c.Commit(id, "g", 1)
		if got := len(c.Keys("")); got != objects {
			t.Errorf("the bucket has %d objects, want the %d that it had after the first streams", got, objects)
		}
		resume()
		c.Eventually("the journal has all streams", func() bool { return len(readJournal(c).Streams) == 51 })
	})
}

func readJournal(c *nodetest.Cluster) *journal.Contents {
	j, err := journal.Read(c.Context(), journal.In(c.Bucket), journal.AllGenerations)
	c.Must(err)
	return j
}

func TestARestoreHasTheNewestTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		calls(`Token/CreateToken {"name":"revoked","scopes":["read:t"]}`)(c)
		c.Snapshot()
		defer c.PauseJob(job.Journal)()
		for _, call := range []string{`Token/CreateToken {"name":"new","scopes":["read:t"]}`, `Token/RevokeToken {"id":"revoked"}`} {
			calls(call)(c)
			want, err := c.Any().Catalog.Tokens().List(c.Context())
			c.Must(err)
			for i := range want {
				want[i].Disabled = true
			}
			restored, _ := c.Restored(nodetest.CloneBucket(t, c.Bucket), restore.Options{})
			// The first is the root token, which the new cluster replaces.
			if got, err := restored.Any().Catalog.Tokens().List(c.Context()); err != nil || fmt.Sprint(got[1:]) != fmt.Sprint(want[1:]) {
				t.Errorf("after %s, the restored tokens are %v (error %v), want %v", call, got, err, want)
			}
		}
	})
}

func TestTheJournalHasAllTokensAfterTheLargestChange(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		check := func(when string, want int) {
			if j := readJournal(c); j.Doubt != "" || !j.HasTokens() || len(j.Tokens) != want {
				t.Errorf("%s, the journal has %d tokens (all: %t, doubt %q), want %d", when, len(j.Tokens), j.HasTokens(), j.Doubt, want)
			}
		}
		calls(`Token/CreateToken {"name":"x","scopes":["read:t"]}`)(c)
		check("after a token was created", 2)

		cat, largest := c.Any().Catalog, catalog.TokenChange{Delete: []string{"root.x"}}
		for i := range kvstore.MaxOps - 3 {
			largest.Delete = append(largest.Delete, fmt.Sprint("x.", i))
		}
		version, err := cat.Tokens().Version(c.Context())
		c.Must(err)
		_, err = cat.Tokens().Change(c.Context(), version, largest)
		c.Must(err)
		c.Any().Broker.Journal().Save(c.Context())
		check("after the largest possible change", 1)
	})
}
