package facade_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/migrateapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/tiering"
)

// denier refuses everything and records what it was asked.
type denier struct {
	principals []access.Principal
	actions    []access.Action
}

func (d *denier) Authorize(_ context.Context, p access.Principal, a access.Action) error {
	d.principals, d.actions = append(d.principals, p), append(d.actions, a)
	return meta.ErrDenied
}

// withOnly returns a service that has an authorizer, and nothing in which an operation could look something up.
func withOnly(a access.Authorizer) *facade.Service {
	core := api.New(api.Options{Authorizer: a})
	return facade.New(facade.Parts{
		Core:         core,
		Records:      recordapi.New(core, recordapi.Options{}),
		Streams:      streamapi.New(core, streamapi.Options{}),
		Groups:       groupapi.New(core, groupapi.Options{}),
		Queues:       queueapi.New(core, queueapi.Options{}),
		Feeds:        feedapi.New(core),
		Tables:       tableapi.New(core, 0),
		Transactions: transactionapi.New(core, transactionapi.Options{}),
		Copies:       migrateapi.New(core, migrateapi.Options{}),
		Admin:        adminapi.New(core, adminapi.Options{}),
	})
}

// The service has no broker and no catalog, so an operation that looks anything up before it is
// authorized panics. An operation without a rule fails the test.
func TestEveryOperationAsksTheAuthorizerFirst(t *testing.T) {
	rules := map[string]access.Action{}
	for action, operations := range map[access.Action]string{
		{Verb: access.Append, Namespace: "a", Stream: "b"}:   "Records.Append Records.AppendFound Records.CloseStream Records.OpenAppendSession Records.Submit Records.Produce Copies.Begin Copies.Append Copies.Promote",
		{Verb: access.Read, Namespace: "a", Stream: "b"}:     "Records.Read Records.ReadStream Records.FindOffset Records.ReadSession Records.CheckTail Records.LocateSegments Records.ReadSegment Tables.Execute Tables.List Tables.Watch",
		{Verb: access.Consume, Namespace: "a", Stream: "b"}:  "Groups.CommitPositions Groups.ListPositions",
		{Verb: access.Manage, Namespace: "a", Stream: "b"}:   "Copies.Stop Records.Trim Records.Fence Feeds.Create Feeds.SetPatterns Streams.Create Streams.Update Streams.Grow Streams.Delete",
		{Verb: access.Describe, Namespace: "a", Stream: "b"}: "Feeds.Describe Streams.Get Streams.Locate Stats.Get",
		{Verb: access.Cluster, Namespace: "a", Stream: "b"}:  "Shards.Abandon Shards.Move Shards.Repair",
		{Verb: access.Monitor, Namespace: "a", Stream: "b"}:  "Shards.Describe",
		{Verb: access.Manage, Namespace: "a"}:                "Namespaces.Create Namespaces.Update Namespaces.Delete",
		{Verb: access.Describe, Namespace: "a"}:              "Quotas.Get Quotas.Limits Namespaces.Get Streams.List Streams.ListFlat Streams.LocateFlat Stats.List Copies.Describe",
		{Verb: access.Describe}:                              "Namespaces.List",
		{Verb: access.Peer}:                                  "Snapshots.Capture Cluster.BrokerHealth Stats.Replicas Stats.Load Queues.BrokerActivity Queues.AnnouncePurges Streams.ApplyDelete Feeds.StoreCopies Feeds.ShardMissed Feeds.BrokerLag Feeds.SourceLag Feeds.LatestAppendTime Background.Own",
		{Verb: access.Tokens}:                                "Tokens.Create Tokens.List Tokens.Enable",
		{Verb: access.Self}:                                  "Tokens.Get Tokens.Revoke Tokens.IssueJWT",
		{Verb: access.Recover}:                               "Tokens.ResetRoot",
		{Verb: access.Monitor}: `Quotas.List Shards.ListWaiting Stats.Rates Usage.Requests Usage.Measure Snapshots.List Snapshots.Get
			Cluster.Status Cluster.ListBrokers Cluster.ListFeatures Cluster.ListCatalogMembers Cluster.Health
			Backup.DescribeBucket Backup.LeftOut Background.List`,
		{Verb: access.Cluster}: `Quotas.Set Snapshots.Create Snapshots.Delete Snapshots.Undelete
			Cluster.DrainBroker Cluster.FinalizeFeature Cluster.Inherit Cluster.AddCatalogMember Cluster.RemoveCatalogMember
			Cluster.ConfirmClock Backup.RepairDamage Backup.ConfirmSettings Backup.Adopt Backup.Purge`,
	} {
		for _, name := range strings.Fields(operations) {
			rules[name] = action
		}
	}
	for _, name := range strings.Fields("Join Heartbeat Leave Commit StampCommits Progress Describe Delete List") {
		rules["Consumers."+name] = access.Action{Verb: access.Describe, Namespace: "a"} // Each stream is authorized next.
	}
	for _, name := range strings.Fields("ConfigurePush RotatePushSecret DescribePush DeletePush Receive Job ListJobs Settle Configure Describe Delete ListDeadLetters ResolveDeadLetters") {
		rules["Queues."+name] = access.Action{Verb: access.Consume, Namespace: "a", Stream: "b"}
	}
	rules["Streams.CreateConfigured"], rules["Streams.Reconfigure"] = rules["Streams.Create"], rules["Streams.Update"]
	rules["Streams.DeleteByPrefix"] = access.Action{Verb: access.Manage, Namespace: "a", Stream: "b*"}
	rules["QueueListing.Streams"] = rules["Streams.List"]
	rules["Folders.List"], rules["Stats.ListFolder"] = rules["Namespaces.List"], rules["Namespaces.List"] // The prefix is empty.
	rules["Streams.Defaults"] = rules["Namespaces.Get"]
	rules["Streams.Lookup"], rules["Records.CheckLineage"] = rules["Records.Read"], rules["Records.Append"]
	for _, name := range strings.Fields("Locate Beat Join Sync Heartbeat Leave Commit CommitIn Positions DeletePositions Describe List Delete") {
		rules["Classic."+name] = access.Action{Verb: access.Describe, Namespace: "a"} // Each stream is authorized next.
	}
	rules["Classic.CallShard"] = access.Action{Verb: access.Peer}
	for _, name := range strings.Fields("Locate Init Join End List Describe") {
		rules["Transactions."+name] = rules["Namespaces.Get"]
	}
	rules["Transactions.Abort"], rules["Transactions.Producers"] = rules["Namespaces.Update"], rules["Records.Read"]
	rules["Transactions.CallPeer"] = access.Action{Verb: access.Peer}
	rules["Queues.CallShard"] = access.Action{Verb: access.Peer}
	d, caller := new(denier), access.Bearer("token")
	service := reflect.ValueOf(withOnly(d)).Elem()
	for i := range service.NumField() {
		field, group := service.Type().Field(i), service.Field(i)
		if !field.IsExported() || field.Type == reflect.TypeFor[api.Server]() {
			continue
		}
		for j := range group.NumMethod() {
			name, method := field.Name+"."+group.Type().Method(j).Name, group.Method(j)
			want, ok := rules[name]
			if !ok {
				t.Errorf("%s has no rule in this test", name)
				continue
			}
			delete(rules, name)
			args := []reflect.Value{reflect.ValueOf(t.Context()), reflect.ValueOf(api.Caller{Principal: caller})}
			for k := len(args); k < method.Type().NumIn(); k++ {
				arg := reflect.New(method.Type().In(k)).Elem()
				setNames(arg, strings.TrimRight(want.Namespace+"/"+want.Stream, "/*"))
				if name == "Transactions.Describe" {
					arg.SetString("a/id")
				}
				args = append(args, arg)
			}
			*d = denier{}
			results := method.Call(args)
			if err, _ := results[len(results)-1].Interface().(error); !errors.Is(err, meta.ErrDenied) {
				t.Errorf("%s returned %v, want the authorizer's refusal", name, err)
			}
			if len(d.actions) != 1 || d.actions[0] != want || d.principals[0] != caller {
				t.Errorf("%s asked for %v, want only %v for the caller", name, d.actions, want)
			}
		}
	}
	if len(rules) > 0 {
		t.Errorf("rules without an operation: %v", rules)
	}
}

// setNames sets every string in a request to name, and a segment's key to one of stream a/b.
func setNames(v reflect.Value, name string) {
	switch {
	case v.Type() == reflect.TypeFor[recordapi.SegmentRange]():
		shard := meta.ShardID{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Incarnation: 1}
		key := tiering.SegmentKey{Shard: shard, Lineage: 1, Epoch: 1, Base: 1, ID: [16]byte{1}}
		v.FieldByName("Key").SetString(key.String())
	case v.Type() == reflect.TypeFor[groupapi.GroupRef](), v.Type() == reflect.TypeFor[groupapi.MemberCommitRequest](),
		v.Type() == reflect.TypeFor[groupapi.StampRequest](), v.Type() == reflect.TypeFor[groupapi.ProgressRequest]():
		v.FieldByName("Group").SetString(name + "/g")
	case v.Type() == reflect.TypeFor[*api.Stream]():
		v.Set(reflect.ValueOf(new(api.Stream)))
		v.Elem().FieldByName("Name").Set(reflect.ValueOf(meta.StreamName{Namespace: "a", Name: "b"}))
	case v.Type() == reflect.TypeFor[transactionapi.AbortRequest]():
		v.FieldByName("ID").SetString(name + "/id")
	case v.Type() == reflect.TypeFor[transactionapi.TransactionProducer]():
		v.FieldByName("Name").SetString(name + "/id")
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[access.Verb]():
		v.SetString(string(access.Read))
	case v.Kind() == reflect.String:
		v.SetString(name)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			setNames(v.Field(i), name)
		}
	}
}
