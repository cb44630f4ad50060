//go:build !race

package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// These streams outlive the producers, groups, queues and keys that use them.
const eventsStream, stateTable = "events", "state"

// usersPerDay is the number of clients that come and go each day.
const usersPerDay = 3

func createLongLivedStreams(c *nodetest.Cluster) {
	client := c.SDK(sdk.Options{})
	c.CreateNamespace("default")
	settings := &sdk.StreamSettings{RetentionAge: durationpb.New(2 * oneDay)}
	_, err := client.CreateStream(c.Context(), eventsStream, sdk.CreateOptions{Shards: 3, Settings: settings})
	c.Must(err)
	_, err = client.CreateTable(c.Context(), stateTable, sdk.CreateOptions{Shards: 3})
	c.Must(err)
	c.Must(client.Close())
}

// dailyUser is a client that gives its name to all that it creates. It deletes what the cluster
// promises to keep, such as positions and quotas, and abandons the rest.
type dailyUser struct {
	*nodetest.Cluster
	ctx         context.Context
	client      *sdk.Client
	name, token string
}

func runDailyLoad(c *nodetest.Cluster, day int) {
	dial := func(token string) *sdk.Client { // Cluster.SDK would keep each client until the test ends.
		client, err := sdk.Dial(c.Nodes[0].Address, sdk.Options{DialContext: c.Dial, Token: token})
		c.Must(err)
		return client
	}
	root := dial(c.RootToken)
	defer func() { _ = root.Close() }()
	for i := range usersPerDay {
		ctx, name := c.Context(), fmt.Sprintf("user-%03d-%d", day, i)
		token, err := root.CreateToken(ctx, name, []string{"all:*"}, time.Hour)
		c.Must(err)
		u := dailyUser{c, ctx, dial(token.GetSecret()), name, token.GetSecret()}
		u.useLongLivedStream()
		u.useExpiringStream()
		u.useNamespace()
		u.useTable()
		u.useKafka()
		c.Must(u.client.Close())
	}
}

func (u dailyUser) useLongLivedStream() {
	u.produce(eventsStream)
	for range 8 { // A long id fills the coordinator's log, so that it is rewritten about once a week.
		u.transact(eventsStream, u.name+strings.Repeat("x", 1000))
	}
	u.transact(eventsStream, "")
	u.consume(eventsStream)
	_, err := u.client.DeleteGroup(u.ctx, u.name)
	u.Must(err)
	u.Must(u.work(eventsStream).Delete(u.ctx))
}

// useExpiringStream leaves a stream behind with its group and its queue.
func (u dailyUser) useExpiringStream() {
	_, err := u.client.CreateStream(u.ctx, u.name, sdk.CreateOptions{TTL: 36 * time.Hour})
	u.Must(err)
	u.produce(u.name)
	u.consume(u.name)
	_, err = u.work(u.name).Configure(u.ctx, sdk.QueueSettings{ExpireJobs: true})
	u.Must(err)
	jwt, err := u.client.CreateJWT(u.ctx, []string{"read:default/" + u.name}, time.Minute)
	u.Must(err)
	browser := u.Nodes[0].ClientWith(jwt.GetJwt())
	defer browser.HTTP1.CloseIdleConnections()
	response, body, err := browser.Do(u.ctx, http.MethodGet, "/v1/stream/default/"+u.name, nil, nil)
	if err != nil || response.StatusCode != http.StatusOK {
		u.T.Fatalf("reading %s over HTTP = %q, %v, want status 200", u.name, body, err)
	}
}

func (u dailyUser) useNamespace() {
	// In another partition, the log of the transactions would take years to reach the size at which it is rewritten.
	namespace := u.name
	for i := 0; transaction.PartitionOf(namespace) != transaction.PartitionOf("default"); i++ {
		namespace = fmt.Sprintf("%s-%03d", u.name, i)
	}
	stream := namespace + "/log"
	u.CreateNamespace(namespace)
	_, err := u.client.SetQuota(u.ctx, namespace, &sdk.Quota{Streams: new(uint64(10)), StoredBytes: new(uint64(1 << 30))})
	u.Must(err)
	created, err := u.client.CreateStream(u.ctx, stream)
	u.Must(err)
	u.produce(stream)
	u.transact(stream, u.name)
	u.consume(stream)
	_, err = u.client.Append(u.ctx, stream, u.records(), sdk.AppendOptions{Ack: sdk.AckArchive})
	u.Must(err)
	remove := u.client.DeleteStream
	if strings.HasSuffix(u.name, "-0") {
		remove = u.client.PurgeStream
	}
	_, err = remove(u.ctx, stream, created.GetIncarnation())
	u.Must(err)
	u.Must(u.client.DeleteNamespace(u.ctx, namespace))
	_, err = u.client.SetQuota(u.ctx, namespace, &sdk.Quota{Streams: new(uint64(0)), StoredBytes: new(uint64(0))})
	u.Must(err)
}

func (u dailyUser) useTable() {
	table, err := u.client.Table(u.ctx, stateTable)
	u.Must(err)
	for _, r := range u.records() {
		_, err = table.Put(u.ctx, "expiring-"+string(r.Key), r.Value, sdk.TTL(time.Hour))
		u.Must(err)
		_, err = table.Add(u.ctx, string(r.Key), 1)
		u.Must(err)
		u.Must(table.Delete(u.ctx, string(r.Key)))
	}
}

// useKafka leaves a Kafka group behind, with a position in the expiring stream.
func (u dailyUser) useKafka() {
	u.Eventually("the coordinator accepts a commit", func() bool {
		for _, n := range u.Nodes {
			response := u.askKafka(n, &kmsg.OffsetCommitRequest{
				Version: 8, Group: "kafka-" + u.name, Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: u.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}},
			})
			if response.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0 {
				return true
			}
		}
		return false
	})
}

func (u dailyUser) askKafka(n *nodetest.Node, request kmsg.Request) kmsg.Response {
	conn := n.DialKafka()
	defer func() { _ = conn.Close() }()
	_, err := conn.Do(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	u.Must(err)
	_, err = conn.Do(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00default\x00" + u.token)})
	u.Must(err)
	response, err := conn.Do(request)
	u.Must(err)
	return response
}

func (u dailyUser) records() (records []sdk.Record) {
	for i := range 8 {
		records = append(records, sdk.Record{Key: fmt.Append(nil, u.name, "-", i), Value: []byte(u.name)})
	}
	return records
}

func (u dailyUser) produce(stream string) {
	producer := u.client.Producer(stream)
	for _, r := range u.records() {
		_, err := producer.Append(u.ctx, r)
		u.Must(err)
	}
	u.Must(producer.Close(u.ctx))
}

// transact commits one transaction and aborts another.
func (u dailyUser) transact(stream, id string) {
	for _, want := range []error{nil, errors.New("abort")} {
		err := u.client.Transact(u.ctx, func(tx *sdk.Tx) error {
			u.Must(tx.Append(u.ctx, stream, u.records()...))
			return want
		}, sdk.TransactOptions{ID: id})
		if !errors.Is(err, want) {
			u.T.Fatalf("transaction on %s = %v, want %v", stream, err, want)
		}
	}
}

func (u dailyUser) consume(stream string) {
	group := u.client.Group(stream, u.name, sdk.GroupOptions{SkipTrimmed: true})
	for record, err := range group.Records(u.ctx) {
		u.Must(err)
		if string(record.Value) == u.name {
			u.Must(group.Commit(u.ctx, record))
			return
		}
	}
}

// work leaves a new queue with a finished job, a dead letter, a retry and a lease.
func (u dailyUser) work(stream string) *sdk.Queue {
	queue := u.client.Queue(stream, "queue-"+u.name)
	var jobs []*sdk.Job
	for len(jobs) < 4 {
		more, err := queue.Receive(u.ctx, 4-len(jobs), time.Second)
		u.Must(err)
		jobs = append(jobs, more...)
	}
	u.Must(jobs[0].Ack(u.ctx))
	u.Must(jobs[1].Reject(u.ctx, "invalid"))
	u.Must(jobs[2].Nack(u.ctx, time.Second, "busy"))
	return queue
}
