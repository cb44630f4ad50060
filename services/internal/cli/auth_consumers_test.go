package cli_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// longPolls returns a table watch, a group heartbeat and a queue receive for each broker. Nothing
// happens that would end one of them before its wait is over.
func longPolls(ctx context.Context, t *testing.T, c *cluster, token string) map[string]func() error {
	client, first := withToken{next: h2cClient(t).Transport, token: token}, "http://"+c.servers[0].address
	name := "a/" + strings.ToLower(rand.Text())
	admin := (&tokenServer{server: c.servers[0]}).dial(token)
	_, err := admin.CreateTable(ctx, name)
	noErrors(t, err)
	// retry repeats a first call, which may come before a new shard has a leader.
	retry := func(call func() error) {
		for err := call(); err != nil; err = call() {
			if ctx.Err() != nil {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	var watch *varvev1.WatchKeysResponse
	retry(func() (err error) {
		watch, err = varvev1connect.NewTableServiceClient(client, first).WatchKeys(ctx, &varvev1.WatchKeysRequest{Table: name})
		return err
	})
	retry(func() error {
		_, err := varvev1connect.NewQueueServiceClient(client, first).Receive(ctx, &varvev1.ReceiveRequest{Stream: name, Group: "workers"})
		return err
	})
	var joined *varvev1.JoinGroupResponse
	retry(func() (err error) {
		joined, err = varvev1connect.NewConsumerServiceClient(client, first).JoinGroup(ctx, &varvev1.JoinGroupRequest{
			Group: name, Streams: []string{name}, Member: "m", SessionTimeout: durationpb.New(2 * time.Minute),
		})
		return err
	})
	polls, wait := map[string]func() error{}, durationpb.New(time.Minute)
	for i, server := range c.servers {
		url := "http://" + server.address
		polls[fmt.Sprint("a table watch on broker ", i)] = func() error {
			_, err := varvev1connect.NewTableServiceClient(client, url).WatchKeys(ctx, &varvev1.WatchKeysRequest{Table: name, Cursor: watch.GetCursor(), Wait: wait})
			return err
		}
		polls[fmt.Sprint("a queue receive on broker ", i)] = func() error {
			_, err := varvev1connect.NewQueueServiceClient(client, url).Receive(ctx, &varvev1.ReceiveRequest{Stream: name, Group: "workers", Wait: wait})
			return err
		}
		polls[fmt.Sprint("a heartbeat on broker ", i)] = func() error {
			_, err := varvev1connect.NewConsumerServiceClient(client, url).Heartbeat(ctx, &varvev1.HeartbeatRequest{
				Group: name, Streams: []string{name}, Member: "m", Generation: joined.GetMember().GetGeneration(), Wait: wait,
			})
			return err
		}
	}
	return polls
}

func TestAListOfAllGroupsKeepsTenantsApart(t *testing.T) {
	t.Parallel()
	s := startWithTokens(t)
	root, transport, url := s.dial(s.root), h2cClient(t).Transport, "http://"+s.address
	consumers := func(token string) varvev1connect.ConsumerServiceClient {
		return varvev1connect.NewConsumerServiceClient(withToken{next: transport, token: token}, url)
	}
	for _, name := range []string{"a/x", "b/x"} {
		_, err := root.CreateStream(t.Context(), name)
		noErrors(t, err)
		_, err = consumers(s.root).JoinGroup(t.Context(), &varvev1.JoinGroupRequest{Group: name, Streams: []string{name}})
		noErrors(t, err)
	}

	list, err := consumers(s.issue(s.root, "", "consume:a", 0)).ListGroups(t.Context(), &varvev1.ListGroupsRequest{})
	if groups := list.GetGroups(); err != nil || len(groups) != 1 || groups[0].GetName() != "a/x" {
		t.Errorf("a tenant's groups = %v, %v, want only a/x", groups, err)
	}
	response, err := (&http.Client{Transport: withToken{next: transport, token: s.root}}).Get(url + "/metrics")
	noErrors(t, err)
	metrics, err := io.ReadAll(response.Body)
	if noErrors(t, err, response.Body.Close()); !strings.Contains(string(metrics), `varve_auth_refusals_total{reason="denied"} 0`) {
		t.Error("a tenant's list examined the group of another tenant, and counted a refusal")
	}

	for _, namespace := range []string{"a", "b"} {
		_, err = root.SetQuota(t.Context(), namespace, &sdk.Quota{RequestsPerSecond: new(uint64(1))})
		noErrors(t, err)
	}
	var lists sync.WaitGroup
	for range 40 {
		lists.Go(func() {
			if list, err := consumers(s.root).ListGroups(t.Context(), &varvev1.ListGroupsRequest{}); err != nil || len(list.GetGroups()) != 2 {
				t.Errorf("all groups = %v, %v, want both, whatever the quotas of their namespaces", list.GetGroups(), err)
			}
		})
	}
	lists.Wait()
}
