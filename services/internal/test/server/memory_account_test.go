package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

var leastMemory = nodetest.Options{Brokers: 1, Flags: []string{"--auto-create", "--memory-limit=128MiB"}}

func TestATableBorrowsUpToAnEighthOfTheLimit(t *testing.T) {
	nodetest.Run(t, leastMemory, func(t *testing.T, c *nodetest.Cluster) {
		const keys, keyBytes = 3500, 4000 // The share holds about 2,000 of them.
		key := func(n int) string { return fmt.Sprintf("%0*d", keyBytes, n) }
		client := c.Any().SDK()
		table, err := client.CreateTable(t.Context(), "app/keys", sdk.CreateOptions{Shards: 1})
		c.Must(err)
		for first := 0; first < keys; first += 100 {
			records := make([]sdk.Record, 100)
			for i := range records {
				records[i] = sdk.Record{Key: []byte(key(first + i)), Value: []byte("v")}
			}
			_, err := client.Append(t.Context(), "app/keys", records)
			c.Must(err)
		}
		if _, err := table.Put(t.Context(), key(keys), []byte("v")); err != nil {
			t.Fatalf("adding a key above the share: %v", err)
		}
		if got := c.Any().Node.Memory.Account(memory.TableKeys).Used(); got < keys*keyBytes {
			t.Errorf("the account of the keys holds %d bytes, want at least %d", got, keys*keyBytes)
		}

		c.Any().Node.Memory.Step(memory.MinLimit)
		if _, err := table.Put(t.Context(), key(keys+1), []byte("v")); err == nil {
			t.Error("a key was added above the share although the heap is full")
		}
		if _, err := table.Get(t.Context(), key(0)); err != nil {
			t.Errorf("reading a key while the heap is full: %v", err)
		}
	})
}

func TestResponsesAreChargedBeforeTheyAreLoaded(t *testing.T) {
	nodetest.Run(t, leastMemory, func(t *testing.T, c *nodetest.Cluster) {
		n, value := c.Any(), strings.Repeat("v", 100<<10)
		table, err := n.SDK().CreateTable(t.Context(), "app/keys", sdk.CreateOptions{Shards: 1})
		c.Must(err)
		_, err = table.Put(t.Context(), "key", []byte(value))
		c.Must(err)
		c.Append(c.Create("app/log", 1)[0], value)
		call := func(procedure, request string) func() int {
			return func() int {
				status, _ := n.CallJSON(procedure, request)
				return status
			}
		}
		for name, status := range map[string]func() int{
			"read":        call("StreamService/Read", `{"stream":"app/log","fromStart":true}`),
			"get":         call("TableService/GetKey", `{"table":"app/keys","key":"a2V5"}`),
			"list keys":   call("TableService/ListKeys", `{"table":"app/keys"}`),
			"watch":       call("TableService/WatchKeys", `{"table":"app/keys","current":true}`),
			"receive":     call("QueueService/Receive", `{"stream":"app/log","group":"workers"}`),
			"list stream": call("CatalogService/ListStreams", `{"namespace":"app"}`),
			"HTTP": func() int {
				response, _, err := n.Client.Do(c.Context(), http.MethodGet, "/v1/stream/app/log?offset=-1", nil, nil)
				c.Must(err)
				return response.StatusCode
			},
		} {
			free := fillResponses(n)
			if got := status(); got != http.StatusTooManyRequests {
				t.Errorf("%s without memory: status %d, want 429", name, got)
			}
			free()
			if got := status(); got != http.StatusOK {
				t.Errorf("%s with memory: status %d, want 200", name, got)
			}
			c.Eventually(name+" gives its memory back", func() bool { return heldByResponses(n) == 0 })
		}
	})
}

func TestALargeBatchIsServedWhileTheHeapIsFull(t *testing.T) {
	nodetest.Run(t, leastMemory, func(t *testing.T, c *nodetest.Cluster) {
		id, value := c.Create("app/log", 1)[0], strings.Repeat("v", 900<<10)
		c.Any().Node.Memory.Step(memory.MinLimit)
		c.Append(id, value, value, value, value)
		if got := c.Read(id, 0); len(got) != 4 {
			t.Errorf("read %d records, want 4", len(got))
		}
		c.Advance(time.Second)
		if got := c.Any().Node.Memory.Account(memory.Requests).Used(); got != 0 {
			t.Errorf("requests hold %d bytes afterwards, want 0", got)
		}
	})
}

func responseRows() []memory.Use {
	return []memory.Use{memory.Responses, memory.RemoteResponses, memory.Deliveries, memory.Listings}
}

// fillResponses leaves a broker no memory for responses until free is called.
func fillResponses(n *nodetest.Node) (free func()) {
	add := func(sign int64) {
		for _, use := range responseRows() {
			n.Node.Memory.Account(use).Add(sign * n.Node.Memory.Account(use).Max())
		}
	}
	add(1)
	return func() { add(-1) }
}

func heldByResponses(n *nodetest.Node) (bytes int64) {
	for _, use := range responseRows() {
		bytes += n.Node.Memory.Account(use).Used()
	}
	return bytes
}

func TestAForwardedReadIsChargedButOneAtTheTailIsNot(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: leastMemory.Flags}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/log", 1)[0]
		c.Append(id, strings.Repeat("v", 100<<10))
		leader := c.Leader(id)
		follower := leader.Others()[0]
		free := fillResponses(follower)
		if status, _ := follower.CallJSON("StreamService/Read", `{"stream":"app/log","offset":0}`); status != http.StatusTooManyRequests {
			t.Errorf("forwarded read without memory: status %d, want 429", status)
		}
		free()
		defer fillResponses(leader)()
		if status, _ := leader.CallJSON("StreamService/Read", `{"stream":"app/log","offset":1}`); status != http.StatusOK {
			t.Errorf("read at the tail without memory: status %d, want 200", status)
		}
	})
}

func TestAReadSessionWaitsForMemory(t *testing.T) {
	nodetest.Run(t, leastMemory, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("app/log", 1)[0], strings.Repeat("v", 100<<10))
		time.AfterFunc(time.Minute, fillResponses(c.Any()))
		request := &varvev1.ReadRequest{Stream: "app/log", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
		session, err := c.Any().Client.Streams.ReadSession(c.Context(), &varvev1.ReadSessionRequest{Read: request})
		c.Must(err)
		defer func() { _ = session.Close() }()
		records := 0
		for session.Receive() {
			records += len(session.Msg().GetPage().GetRecords())
		}
		if err := session.Err(); err != nil || records != 1 {
			t.Errorf("the session ended with %d records and the error %v, want 1 record", records, err)
		}
	})
}

func TestAFullHeapRefusesOnlyNewClientsBeyondItsConnections(t *testing.T) {
	nodetest.Run(t, leastMemory, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Any()
		call := func(client *nodetest.Client) error {
			_, err := client.Catalog.GetNamespace(c.Context(), &varvev1.GetNamespaceRequest{Namespace: "app"})
			return err
		}
		c.CreateNamespace("app")
		n.Node.Memory.Step(memory.MinLimit)
		first, served := n.ClientWith(""), 0
		c.Must(call(first))
		for served < 2000 && call(n.ClientWith("")) == nil {
			served++
		}
		if most := n.Node.Memory.Connections(); served < most-10 || served > most {
			t.Errorf("%d new clients were served, want about %d", served, most)
		}
		c.Must(call(first))
		if response, _, err := n.ClientWith("").Do(c.Context(), http.MethodGet, "/healthz", nil, nil); err != nil || response.StatusCode != http.StatusOK {
			t.Errorf("health check of a new client: %v, %v; want 200", response, err)
		}
	})
}
