package group

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
)

// maxAppend is the size of the largest batch.
const maxAppend = 4 << 20

// sharedLog is one shard of the log for brokers that run concurrently.
type sharedLog struct {
	mu      sync.Mutex
	leader  int
	lineage meta.Lineage
	start   meta.Offset
	values  [][]byte
	// fault, if set, says whether the next append fails, and whether it is stored nevertheless.
	fault func() (fails, stored bool)
}

func (l *sharedLog) with(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *sharedLog) records() (n int) {
	l.with(func() { n = len(l.values) })
	return n
}

type sharedLogView struct {
	*sharedLog
	broker int
}

func (v sharedLogView) Ends(context.Context, uint32, bool) (ends Ends, err error) {
	v.with(func() {
		if ends = (Ends{v.lineage, v.start, meta.Offset(len(v.values))}); v.leader != v.broker {
			err = &meta.NotLeader{}
		}
	})
	return ends, err
}

func (v sharedLogView) Read(_ context.Context, _ uint32, ends Ends, each func([]byte) error) (err error) {
	v.with(func() {
		for _, value := range v.values[ends.Start:ends.Tail] {
			err = errors.Join(err, each(value))
		}
	})
	return err
}

func (v sharedLogView) Append(_ context.Context, _ uint32, at meta.Offset, values [][]byte) (meta.Lineage, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	fails, stored := false, true
	switch {
	case v.leader != v.broker:
		return 0, &meta.NotLeader{}
	case int(at) != len(v.values):
		return 0, &meta.ConditionFailed{}
	case len(slices.Concat(values...)) > maxAppend:
		return 0, meta.Invalidf("the batch is too large")
	case v.fault != nil:
		fails, stored = v.fault()
	}
	if stored || !fails {
		v.values = append(v.values, values...)
	}
	if fails {
		return 0, meta.ErrUnknown
	}
	return v.lineage, nil
}

func (v sharedLogView) Trim(_ context.Context, _ uint32, before meta.Offset) error {
	v.with(func() { v.start = max(v.start, before) })
	return nil
}

func (sharedLogView) Shards(context.Context, meta.StreamName, meta.Incarnation, bool) (uint32, error) {
	return 2, nil
}

// classicWorld is two brokers, of which one coordinates a group.
type classicWorld struct {
	t       *testing.T
	log     sharedLog
	brokers [2]*Coordinator
	name    Name
}

func inClassicWorld(t *testing.T, f func(*testing.T, *classicWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := &classicWorld{t: t, name: Name{"n", "g6"}}
		w.log.lineage = 1
		for i := range w.brokers {
			view := sharedLogView{&w.log, i}
			w.brokers[i] = New(Options{Log: view, Catalog: view, Logger: slog.New(slog.DiscardHandler)})
			go w.brokers[i].Run(t.Context())
		}
		f(t, w)
	})
}

func (w *classicWorld) coordinator() (c *Coordinator) {
	w.log.with(func() { c = w.brokers[w.log.leader] })
	return c
}

func (w *classicWorld) failOver() { w.log.with(func() { w.log.leader ^= 1 }) }

func anyone([]ClassicMember) error { return nil }

const (
	testSession   = 10 * time.Second
	testRebalance = 30 * time.Second
)

func (w *classicWorld) request(id string, offers ...string) ClassicJoin {
	j := ClassicJoin{Group: w.name, Type: "consumer", Guard: anyone, Member: ClassicMember{
		ID: id, Client: "c", SessionTimeout: testSession, RebalanceTimeout: testRebalance, Streams: []string{"a"},
	}}
	if len(offers) == 0 {
		offers = []string{"range"}
	}
	for _, name := range offers {
		j.Member.Offers = append(j.Member.Offers, Offer{name, []byte(name)})
	}
	return j
}

// answer is the result of a request that runs in the background.
type answer[T any] struct {
	t     *testing.T
	done  chan struct{}
	value T
	err   error
}

func begin[T any](t *testing.T, f func() (T, error)) *answer[T] {
	a := &answer[T]{t: t, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.value, a.err = f()
	}()
	synctest.Wait()
	return a
}

func (a *answer[T]) ready() bool {
	synctest.Wait()
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// want waits for the answer, which must have the given error.
func (a *answer[T]) want(err error) T {
	a.t.Helper()
	if <-a.done; !errors.Is(a.err, err) {
		a.t.Fatalf("the request ended with %v, want %v", a.err, err)
	}
	return a.value
}

func (w *classicWorld) join(j ClassicJoin) *answer[Joined] {
	return begin(w.t, func() (Joined, error) { return w.coordinator().JoinClassic(w.t.Context(), j) })
}

func (w *classicWorld) caller(j Joined) ClassicCaller {
	return ClassicCaller{Group: w.name, Member: j.Member, Generation: j.Generation}
}

// shareOf is what the leader of a test assigns to a member.
func shareOf(member string, generation int32) string { return fmt.Sprint(member, "@", generation) }

func (w *classicWorld) syncRequest(j Joined) ClassicSync {
	r := ClassicSync{ClassicCaller: w.caller(j), Guard: anyone, Shares: map[string]Share{}}
	for _, m := range j.Members {
		r.Shares[m.ID] = Share{Data: []byte(shareOf(m.ID, j.Generation))}
	}
	return r
}

func (w *classicWorld) sync(j Joined) *answer[Synced] {
	return begin(w.t, func() (Synced, error) { return w.coordinator().SyncClassic(w.t.Context(), w.syncRequest(j)) })
}

func (w *classicWorld) wantBeat(j Joined, want error) {
	w.t.Helper()
	if err := w.coordinator().HeartbeatClassic(w.t.Context(), w.caller(j), anyone); !errors.Is(err, want) {
		w.t.Fatalf("heartbeat = %v, want %v", err, want)
	}
}

// form starts a group and returns its members. The first is the leader.
func (w *classicWorld) form(requests ...ClassicJoin) (members []Joined) {
	w.t.Helper()
	var joins []*answer[Joined]
	for _, r := range requests {
		joins = append(joins, w.join(r))
	}
	for _, a := range joins {
		members = append(members, a.want(nil))
	}
	for _, m := range members {
		if got := string(w.sync(m).want(nil).Share.Data); got != shareOf(m.Member, m.Generation) {
			w.t.Fatalf("member %s got the share %q", m.Member, got)
		}
	}
	return members
}

func (w *classicWorld) commit(c ClassicCaller) (Ticket, error) {
	return w.coordinator().CommitClassic(w.t.Context(), ClassicCommit{ClassicCaller: c, Streams: []StreamState{{"a", 1, 2}}})
}

func TestARoundCostsTwoRecordsAndChoosesTheMostPreferredCommonProtocol(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		m := w.form(w.request("", "own", "range", "sticky"), w.request("", "sticky", "range"), w.request("", "other", "sticky", "range"))
		if m[0].Protocol != "sticky" || m[0].Generation != 1 || len(m[0].Members) != 3 || m[1].Members != nil || m[2].Leader != m[0].Member || w.log.records() != 2 {
			t.Errorf("the members got %+v with %d records, want generation 1 of sticky with 2 records", m, w.log.records())
		}
	})
}

func TestRefusedClassicJoinChangesNothing(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		m := w.form(w.request(""))
		for _, tc := range []struct {
			change func(*ClassicJoin)
			want   error
		}{
			{func(j *ClassicJoin) { j.Member.ID = "unknown" }, ErrUnknownMember},
			{func(j *ClassicJoin) { j.Member.SessionTimeout = time.Second }, ErrSessionTimeout},
			{func(j *ClassicJoin) { j.Type = "connect" }, ErrInconsistent},
			{func(j *ClassicJoin) { j.Member.Offers = nil }, ErrInconsistent},
			{func(j *ClassicJoin) { j.Member.Offers[0].Name = "other" }, ErrInconsistent},
			{func(j *ClassicJoin) { j.Member.Offers[0].Metadata = make([]byte, maxOffersBytes) }, ErrFull},
			{func(j *ClassicJoin) { j.Member.Instance = "\xff" }, meta.ErrInvalid},
			{func(j *ClassicJoin) { j.Guard = func([]ClassicMember) error { return meta.ErrDenied } }, meta.ErrDenied},
		} {
			j := w.request("")
			tc.change(&j)
			w.join(j).want(tc.want)
			w.wantBeat(m[0], nil)
		}
		if _, err := w.coordinator().Join(t.Context(), Join{Group: w.name, Member: "native", Streams: []StreamState{{"a", 1, 2}}}); !errors.Is(err, ErrInUse) {
			t.Errorf("a native member joins with %v, want ErrInUse", err)
		}
	})
}

func TestARoundWaitsForInvitedMembersUntilTheirSessionEnds(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		invite := w.request("")
		invite.Invite = true
		first := w.join(invite).want(ErrMemberIDRequired)
		w.join(invite).want(ErrMemberIDRequired)
		joining := w.join(w.request(first.Member))
		if time.Sleep(testSession - time.Second); joining.ready() {
			t.Fatal("the round did not wait for the invited member")
		}
		if j := joining.want(nil); len(j.Members) != 1 {
			t.Errorf("the generation has %d members, want 1", len(j.Members))
		}
	})
}

func TestMembersThatDoNotJoinOrSyncInTimeAreRemoved(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		// busy sends heartbeats until it is removed, and returns for how long it was a member.
		busy := func(m Joined) time.Duration {
			began := time.Now()
			for !errors.Is(w.coordinator().HeartbeatClassic(t.Context(), w.caller(m), anyone), ErrUnknownMember) && time.Since(began) < time.Hour {
				time.Sleep(time.Second)
			}
			return time.Since(began)
		}
		old := w.form(w.request(""))[0]
		a, b := w.join(w.request("")), w.join(w.request(""))
		if d := busy(old); d != testRebalance+time.Second {
			t.Errorf("a member that does not join stayed for %s, want its rebalance timeout", d)
		}
		leader, follower := a.want(nil), b.want(nil)
		waiting := w.sync(follower)
		if d := busy(leader); d < testRebalance-time.Second || d > testRebalance+time.Second {
			t.Errorf("a leader that does not assign stayed for %s, want its rebalance timeout", d)
		}
		waiting.want(ErrRebalancing)
		if j := w.join(w.request(follower.Member)).want(nil); j.Leader != follower.Member {
			t.Errorf("the leader is %s, want the only member", j.Leader)
		}
	})
}

func TestOnlyTheLeaderOrAChangedMemberStartsARound(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		m := w.form(w.request(""), w.request(""))
		if j := w.join(w.request(m[1].Member)).want(nil); j.Generation != 1 {
			t.Errorf("an unchanged follower got generation %d, want 1", j.Generation)
		}
		w.wantBeat(m[0], nil)

		changed := w.request(m[1].Member) // A cooperative member has given up a partition.
		changed.Member.Offers[0].Metadata = []byte("less")
		follower := w.join(changed)
		w.wantBeat(m[0], ErrRebalancing)
		if _, err := w.commit(w.caller(m[0])); err != nil {
			t.Errorf("a commit before the member joins again: %v", err)
		}
		leader := w.join(w.request(m[0].Member)).want(nil)
		if got, _ := leader.Members[1].Metadata("range"); string(got) != "less" {
			t.Errorf("the leader got the metadata %q, want the new one", got)
		}
		if _, err := w.commit(w.caller(leader)); !errors.Is(err, ErrRebalancing) {
			t.Errorf("a commit before the assignment = %v, want ErrRebalancing", err)
		}
		waiting := w.sync(follower.want(nil))
		w.sync(leader).want(nil)
		w.join(w.request(leader.Member))
		waiting.want(nil)
		w.wantBeat(follower.value, ErrRebalancing)
		w.wantBeat(m[1], ErrWrongGeneration)
	})
}

func TestAStaticMemberRestartsWithoutARound(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		static := w.request("")
		static.Member.Instance, static.Invite = "i", true
		m := w.form(static, w.request(""))
		previous := m[0]
		for _, static.KeepLeading = range []bool{false, true} {
			w.failOver()
			j := w.join(static).want(nil)
			if leads := j.Leader == j.Member; j.Generation != 1 || leads != static.KeepLeading || j.SkipAssignment != leads || (len(j.Members) == 2) != leads {
				t.Errorf("with KeepLeading %t the restarted leader got %+v", static.KeepLeading, j)
			}
			if got := string(w.sync(j).want(nil).Share.Data); got != shareOf(m[0].Member, 1) {
				t.Errorf("the restarted member got the share %q, want its former one", got)
			}
			fenced := w.caller(previous)
			fenced.Instance, previous = "i", j
			if _, err := w.commit(fenced); !errors.Is(err, ErrFenced) {
				t.Errorf("a commit of the former client = %v, want ErrFenced", err)
			}
			w.wantBeat(m[1], nil)
		}
		static.Member.Streams = []string{"b"}
		replaced := w.join(static)
		w.wantBeat(m[1], ErrRebalancing)
		last := w.join(static)
		replaced.want(ErrFenced)
		w.join(w.request(m[1].Member)).want(nil)
		if j := last.want(nil); j.Generation != 2 || len(j.Members) != 2 {
			t.Errorf("after a change of its streams the member got %+v, want generation 2 with 2 members", j)
		}
	})
}

func TestAStaticMemberThatMissesARoundStaysUntilItsSessionEnds(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		static := w.request("")
		static.Member.Instance, static.Member.SessionTimeout = "i", 10*time.Minute
		w.form(static)
		j := w.join(w.request("")).want(nil)
		if j.Leader != j.Member || len(j.Members) != 2 {
			t.Fatalf("the new member got %+v, want to lead both members", j)
		}
		w.sync(j).want(nil)
		refusals, err := w.coordinator().LeaveClassic(t.Context(), w.name, []Leaver{{"other", "i"}, {"", "unknown"}, {"", "i"}}, anyone)
		if err != nil || !errors.Is(refusals[0], ErrFenced) || !errors.Is(refusals[1], ErrUnknownMember) || refusals[2] != nil {
			t.Errorf("removing members = %v, %v, want fenced, unknown and nil", refusals, err)
		}
		w.wantBeat(j, ErrRebalancing)
	})
}

// Rows: G2, G6
func TestClassicMembersSurviveAFailoverButNotARestore(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		a, b := w.join(w.request("")), w.join(w.request(""))
		leader, follower := a.want(nil), b.want(nil)
		waiting := w.sync(follower)
		w.failOver()
		if <-waiting.done; !errors.As(waiting.err, new(*meta.NotLeader)) {
			t.Errorf("a request that waits on the former coordinator ends with %v, want NotLeader", waiting.err)
		}
		w.sync(leader).want(nil)
		w.failOver()
		if got := string(w.sync(follower).want(nil).Share.Data); got != shareOf(follower.Member, 1) {
			t.Errorf("after two failovers the follower got the share %q", got)
		}
		w.wantBeat(leader, nil)
		w.log.with(func() { w.log.lineage = meta.NewLineage(1, 0) })
		w.wantBeat(leader, ErrUnknownMember)
		w.form(w.request(""))
	})
}

// Rows: G3
func TestTicketsGrowAcrossFailoversAndProtocols(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		var last Ticket
		grows := func(next Ticket, err error) {
			t.Helper()
			if err != nil || !ticketBefore(last, next) {
				t.Fatalf("ticket %+v, %v follows %+v", next, err, last)
			}
			last = next
		}
		outside := ClassicCaller{Group: w.name, Generation: -1}
		if _, err := w.commit(ClassicCaller{Group: w.name, Member: "m", Generation: 1}); !errors.Is(err, ErrNoGroup) {
			t.Errorf("a member's commit to a missing group = %v, want ErrNoGroup", err)
		}
		for range 3 {
			grows(w.commit(outside))
			before := w.log.records()
			if grows(w.commit(outside)); w.log.records() != before {
				t.Error("a further commit wrote to the coordinator's log")
			}
			w.failOver()
		}
		a, err := w.coordinator().Join(t.Context(), Join{Group: w.name, Member: "native", Streams: []StreamState{{"a", 1, 2}}})
		if err != nil {
			t.Fatal(err)
		}
		stamps, err := w.coordinator().Stamps(t.Context(), Commit{Group: w.name, Stream: "a", Incarnation: 1, Member: "native", Grants: a.Assigned[:1]})
		grows(Ticket{Stamp: stamps[0]}, err)
		w.join(w.request("")).want(ErrInconsistent)
		if _, err := w.commit(outside); !errors.Is(err, ErrUnknownMember) {
			t.Errorf("a commit beside a native member = %v, want ErrUnknownMember", err)
		}
		time.Sleep(2 * DefaultSessionTimeout)
		grows(w.commit(w.caller(w.form(w.request(""))[0])))
		if _, err := w.commit(outside); !errors.Is(err, ErrUnknownMember) {
			t.Errorf("a commit beside a classic member = %v, want ErrUnknownMember", err)
		}
		if _, err := w.coordinator().Stamps(t.Context(), Commit{Group: w.name, Stream: "a", Incarnation: 1}); !errors.Is(err, ErrInUse) {
			t.Errorf("a native reset beside a classic member = %v, want ErrInUse", err)
		}
	})
}

func ticketBefore(a, b Ticket) bool {
	return a.Stamp.Compare(b.Stamp) < 0 || a.Stamp == b.Stamp && a.Sequence < b.Sequence
}

func TestAnUnusedGroupMakesSpaceForANewOne(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		for i := range maxGroups {
			g := &Group{Name: Name{"n", fmt.Sprint("old", i)}, Protocol: Classic, Generation: uint64(i + 1), Classic: &ClassicState{Phase: Empty}}
			if i != 7 {
				g.Streams = []Stream{{Name: "a", Incarnation: 1, Shards: make([]Slot, 2)}}
			}
			w.log.with(func() { w.log.values = append(w.log.values, record{1, g}.encode()) })
		}
		w.form(w.request(""))
		groups, err := w.coordinator().Views(t.Context(), 0, "n")
		if err != nil || len(groups) != maxGroups || slices.ContainsFunc(groups, func(g *Group) bool { return g.Name.Group == "old7" }) {
			t.Errorf("%d groups are left (error %v), want %d without old7", len(groups), err, maxGroups)
		}
		for i := 0; w.name.Group == "g6" || w.name.Partition() != 0; i++ {
			w.name.Group = fmt.Sprint("new", i)
		}
		w.join(w.request("")).want(ErrTooManyGroups)
	})
}

func TestTheLargestGroupIsRewrittenBesideOthers(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		for i, size := range []int{appendBytes - 1000, maxOffersBytes + maxSharesBytes + maxStreamsBytes} {
			g := &Group{Name: Name{"n", fmt.Sprint("g", i)}, Protocol: Classic, Classic: &ClassicState{Phase: Empty, Type: strings.Repeat("x", size)}}
			w.log.with(func() { w.log.values = append(w.log.values, record{1, g}.encode()) })
		}
		p := w.coordinator().partition(w.name)
		_, err := p.step(t.Context(), w.name, false, func(*machine) (*Group, error) { return nil, p.rewrite(t.Context()) })
		if err != nil || w.log.records() != 4 {
			t.Errorf("the log has %d records after the rewrite (error %v), want 4", w.log.records(), err)
		}
	})
}

func TestAStaticMemberThatRestartsInARoundMustFitBesideTheStoredMembers(t *testing.T) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		large, static := w.request(""), w.request("")
		large.Member.Offers[0].Metadata, static.Member.Instance = make([]byte, maxOffersBytes/2), "i"
		members := w.form(large, static, w.request(""))
		shrunk := w.join(w.request(members[0].Member)) // Its large offer stays stored until the round ends.
		static.Member.Offers = large.Member.Offers
		w.join(static).want(ErrFull)
		shrunk.want(nil)
	})
}

func classicSample() record {
	return record{Lineage: 1 << 32, Group: &Group{
		Name: Name{"shop", "Billing"}, Protocol: Classic, Generation: 9,
		Streams: []Stream{{Name: "orders", Incarnation: 1798256685705776, Shards: make([]Slot, 2)}},
		Classic: &ClassicState{Phase: Stable, Generation: 3, Type: "consumer", Protocol: "range", Leader: "m1", Members: []ClassicMember{
			{
				ID: "m1", Instance: "i", Client: "c", Host: "192.0.2.1", SessionTimeout: 45 * time.Second, RebalanceTimeout: time.Minute,
				Offers: []Offer{{"range", []byte{0, 255}}}, Streams: []string{"orders"}, Share: Share{[]byte{1}, map[string][]uint32{"orders": {0, 1}}},
			},
			{ID: "m2", SessionTimeout: 45 * time.Second, RebalanceTimeout: time.Minute, Offers: []Offer{{Name: "range"}}},
		}},
	}}
}

func TestStoredFormatOfAClassicGroup(t *testing.T) {
	want := classicSample()
	stored, err := os.ReadFile("testdata/level-2/record-classic.json")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeRecord(stored); err != nil || !reflect.DeepEqual(got, want) || string(want.encode())+"\n" != string(stored) {
		t.Errorf("the stored record decodes to %+v, %v, and is now encoded as %s", got, err, want.encode())
	}
}

func TestTheEstimatedSizeOfAMemberIsNotTooSmall(t *testing.T) {
	r := classicSample()
	s, odd := r.Group.Classic, strings.Repeat("<\u2028\"", 50)
	s.Members = s.Members[:1]
	before := len(r.encode())
	m := ClassicMember{
		ID: odd, Instance: odd, Client: odd, Host: odd, SessionTimeout: maxSessionTimeout, RebalanceTimeout: 1 << 62,
		Offers: []Offer{{odd, make([]byte, 1000)}, {"b", []byte{1}}}, Streams: []string{"a", "b"},
		Share: Share{make([]byte, 1000), map[string][]uint32{"a": {1, 100, 1 << 31}}},
	}
	s.Members = append(s.Members, m)
	if size, estimate := len(r.encode())-before, m.offersBytes()+m.Share.bytes(); size > estimate {
		t.Errorf("the member takes %d bytes, and the estimate is %d", size, estimate)
	}
}
