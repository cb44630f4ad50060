package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
)

func TestJudge(t *testing.T) {
	a, b, c := meta.Member{Broker: "a", Storage: meta.StorageID{1}}, meta.Member{Broker: "b", Storage: meta.StorageID{2}}, meta.Member{Broker: "c", Storage: meta.StorageID{3}}
	id := meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: "s"}, Incarnation: 1}
	reports := func(m meta.Member, r ShardReport) witness {
		return witness{storage: m.Storage, report: Report{Shards: map[meta.ShardID]ShardReport{id: r}}}
	}
	stalled := func(m meta.Member) witness { return witness{storage: m.Storage, report: Report{LogFault: "stalled"}} }
	full := func(m meta.Member) witness {
		return witness{storage: m.Storage, report: Report{Problems: []problem.Problem{{Kind: problem.LogFull}}}}
	}
	silent := func(m meta.Member) witness { return witness{storage: m.Storage, err: errors.New("timeout")} }
	for _, test := range []struct {
		name    string
		members []meta.Member // default a, b and c; a leads
		down    []meta.BrokerID
		brokers map[meta.BrokerID]witness
		want    Shard
		reason  string
	}{
		{name: "all is well"},
		{name: "a follower is down", down: []meta.BrokerID{"c"}, want: Shard{UnderReplicated: true}, reason: "replica on c"},
		{name: "the leader is down and can be replaced", down: []meta.BrokerID{"a"}, want: Shard{UnderReplicated: true}, reason: "the broker is down"},
		{name: "two are down", down: []meta.BrokerID{"b", "c"}, want: Shard{Offline: true}, reason: "replica on b"},
		{name: "a follower hangs", brokers: map[meta.BrokerID]witness{"b": silent(b)}, want: Shard{UnderReplicated: true}, reason: "does not answer"},
		{name: "the leader hangs", brokers: map[meta.BrokerID]witness{"a": silent(a)}, want: Shard{Offline: true}, reason: "does not answer"},
		{
			name: "both followers have new disks", brokers: map[meta.BrokerID]witness{"b": {storage: meta.StorageID{8}}, "c": {storage: meta.StorageID{9}}},
			want: Shard{Offline: true}, reason: "another data directory",
		},
		{
			name: "a follower is untrusted", brokers: map[meta.BrokerID]witness{"b": reports(b, ShardReport{Faulty: []Fault{{b, "corrupt"}}})},
			want: Shard{UnderReplicated: true}, reason: "corrupt",
		},
		{
			name: "one fault reported twice counts once",
			brokers: map[meta.BrokerID]witness{
				"a": reports(a, ShardReport{Faulty: []Fault{{b, "untrusted"}}}), "b": reports(b, ShardReport{Faulty: []Fault{{b, "corrupt"}}}),
			},
			want: Shard{UnderReplicated: true}, reason: "corrupt",
		},
		{
			name: "an election is stuck", down: []meta.BrokerID{"c"}, brokers: map[meta.BrokerID]witness{"a": reports(a, ShardReport{Faulty: []Fault{{b, "has not adopted the epoch"}}})},
			want: Shard{Offline: true}, reason: "has not adopted",
		},
		{
			name:    "a deposed leader is ignored",
			brokers: map[meta.BrokerID]witness{"b": reports(b, ShardReport{Faulty: []Fault{{a, "silent"}, {c, "silent"}}, ArchiveError: "refused"})},
		},
		{
			name: "lagging followers still make a quorum", brokers: map[meta.BrokerID]witness{"a": reports(a, ShardReport{Lagging: []Fault{{b, "behind"}, {c, "behind"}}})},
			want: Shard{UnderReplicated: true}, reason: "behind",
		},
		{name: "the leader's disk is stalled", brokers: map[meta.BrokerID]witness{"a": stalled(a)}, want: Shard{Offline: true}, reason: "stalled"},
		{name: "a follower's disk is stalled", brokers: map[meta.BrokerID]witness{"b": stalled(b)}, want: Shard{UnderReplicated: true}, reason: "stalled"},
		{name: "the leader uses the last quarter of its log", brokers: map[meta.BrokerID]witness{"a": full(a)}},
		{name: "a follower's log is full", brokers: map[meta.BrokerID]witness{"b": full(b)}, want: Shard{UnderReplicated: true}, reason: "full"},
		{name: "both followers' logs are full", brokers: map[meta.BrokerID]witness{"b": full(b), "c": full(c)}, want: Shard{Offline: true}, reason: "full"},
		{name: "nothing commits", brokers: map[meta.BrokerID]witness{"a": reports(a, ShardReport{Stalled: "no commit"})}, want: Shard{Offline: true}, reason: "no commit"},
		{name: "a deposed leader commits nothing", brokers: map[meta.BrokerID]witness{"b": reports(b, ShardReport{Stalled: "no commit"})}},
		{name: "too few members", members: []meta.Member{a, b}, want: Shard{UnderReplicated: true}, reason: "2 of 3 replicas"},
		{name: "uploads fail", brokers: map[meta.BrokerID]witness{"a": reports(a, ShardReport{ArchiveError: "refused"})}, want: Shard{Unarchivable: true}, reason: "refused"},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := evidence{replicas: 3, brokers: map[meta.BrokerID]witness{"a": {storage: a.Storage}, "b": {storage: b.Storage}, "c": {storage: c.Storage}}}
			for name, w := range test.brokers {
				e.brokers[name] = w
			}
			for _, name := range test.down {
				delete(e.brokers, name)
			}
			row := catalog.ShardRow{ID: id, Leader: a, Members: test.members}
			if row.Members == nil {
				row.Members = []meta.Member{a, b, c}
			}
			got := e.judge(row)
			if got.Offline != test.want.Offline || got.UnderReplicated != test.want.UnderReplicated || got.Unarchivable != test.want.Unarchivable {
				t.Errorf("verdict = %+v, want %+v", got, test.want)
			}
			if reasons := strings.Join(got.Reasons, "\n"); !strings.Contains(reasons, test.reason) || test.reason == "" && reasons != "" {
				t.Errorf("reasons = %q, want them to mention %q", reasons, test.reason)
			}
		})
	}
}

func TestAHealthyCountIsReusedOnlyWhileNothingChanges(t *testing.T) {
	quiet := func() *evidence {
		return &evidence{brokers: map[meta.BrokerID]witness{"a": {registered: 1}, "b": {registered: 2}}, holders: []meta.BrokerID{"a", "b"}, replicas: 2}
	}
	if !quiet().unchangedSince(quiet()) {
		t.Error("the same evidence counts as a change")
	}
	for name, change := range map[string]func(*evidence){
		"a broker is down":             func(e *evidence) { delete(e.brokers, "b") },
		"a broker was away":            func(e *evidence) { e.brokers["b"] = witness{registered: 9} },
		"a broker does not answer":     func(e *evidence) { e.brokers["b"] = witness{registered: 2, err: errors.New("timeout")} },
		"a log is stalled":             func(e *evidence) { e.brokers["b"] = witness{registered: 2, report: Report{LogFault: "stalled"}} },
		"a broker has joined":          func(e *evidence) { e.brokers["c"] = witness{registered: 9} },
		"more replicas are wanted":     func(e *evidence) { e.replicas++ },
		"a row names an absent broker": func(e *evidence) { e.holders = append(e.holders, "c") },
		"a broker reports a shard": func(e *evidence) {
			e.brokers["b"] = witness{registered: 2, report: Report{Shards: map[meta.ShardID]ShardReport{{}: {ArchiveError: "refused"}}}}
		},
	} {
		e := quiet()
		if change(e); e.unchangedSince(quiet()) {
			t.Errorf("%s: the last count is reused, want a new one", name)
		}
	}
}
