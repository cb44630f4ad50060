package fitness

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

func taking(d time.Duration) Condition {
	return Condition{Working: time.Hour, Measured: true, Fastest: d, Slowest: d}
}

var (
	quick  = taking(time.Millisecond)
	slow   = taking(time.Second)
	failed = Condition{Failing: time.Minute}
)

func brokers(names string) (ids []meta.BrokerID) {
	for _, name := range names {
		ids = append(ids, meta.BrokerID(name))
	}
	return ids
}

func sound(names string) *Evidence {
	e := &Evidence{
		Registered: map[meta.BrokerID]meta.BootNonce{}, Reports: map[meta.BrokerID]Report{},
		Previous: Verdict{}, Age: map[meta.BrokerID]time.Duration{},
	}
	for _, id := range brokers(names) {
		e.Registered[id] = 1
		e.Reports[id] = Report{Broker: id, Boot: 1, Parts: map[Part]Condition{Disk: quick, Bucket: quick, Catalog: quick}, Links: map[meta.BrokerID]Link{}}
	}
	return e.links(names, names, quick)
}

func (e *Evidence) with(names string, part Part, c Condition) *Evidence {
	for _, id := range brokers(names) {
		e.Reports[id].Parts[part] = c
	}
	return e
}

func (e *Evidence) links(from, to string, c Condition) *Evidence {
	for _, x := range brokers(from) {
		for _, y := range brokers(strings.ReplaceAll(to, string(x), "")) {
			e.Reports[x].Links[y] = Link{Condition: c, Connected: true}
		}
	}
	return e
}

func (e *Evidence) unheard(names string) *Evidence {
	for _, id := range brokers(names) {
		delete(e.Reports, id)
	}
	return e
}

func (e *Evidence) unregistered(id meta.BrokerID) *Evidence {
	delete(e.Registered, id)
	e.Dead++
	return e
}

func (e *Evidence) was(id meta.BrokerID, state State, part Part) *Evidence {
	e.Previous[id] = Standing{Boot: 1, State: state, Part: part, Hold: firstHold}
	return e
}

func describe(v Verdict) string {
	var list []string
	for _, id := range slices.Sorted(maps.Keys(v)) {
		if s := v[id]; s.Demoted() {
			list = append(list, fmt.Sprint(id, " ", s.Part, " ", s.State))
		}
	}
	return strings.Join(list, ", ")
}

func TestJudge(t *testing.T) {
	busy := sound("abc").with("a", Disk, slow)
	report := busy.Reports["a"]
	report.Scheduling = time.Second / 2
	busy.Reports["a"] = report
	restarted := sound("abc").was("a", Failing, Disk).unheard("a")
	restarted.Registered["a"] = 2

	for _, test := range []struct {
		name string
		*Evidence
		want string
	}{
		{"sound", sound("abc"), ""},
		{"the links of an isolated broker return one by one", sound("abc").was("a", Failing, Network).
			links("a", "b", Condition{Working: interval}).links("a", "c", failed), "a network failing"},
		{"one fails", sound("abc").with("b", Bucket, failed), "b bucket failing"},
		{"one lost probe", sound("abc").with("b", Bucket, Condition{Failing: probeTimeout + interval}), ""},
		{"two fail", sound("abc").with("ab", Bucket, failed), "a bucket failing, b bucket failing"},
		{"all fail", sound("abc").with("abc", Bucket, failed), ""},
		{"the others have not probed", sound("abc").with("a", Bucket, failed).with("bc", Bucket, Condition{}), ""},
		{"a shared outage has just ended", sound("abc").with("a", Bucket, failed).with("bc", Bucket, Condition{Working: interval}), ""},
		{"a fault becomes shared", sound("abc").was("a", Failing, Bucket).with("abc", Bucket, failed), "a bucket failing"},
		{"a missing report lifts nothing", sound("abc").was("a", Failing, Disk).unheard("a"), "a disk failing"},
		{"a restart does", restarted, ""},
		{"the disk explains the catalog", sound("abc").with("a", Disk, failed).with("a", Catalog, failed).unregistered("a"), "a disk failing"},
		{"an absence does not make it fit", sound("abc").was("a", Failing, Disk).unregistered("a").unheard("a"), "a disk recovering"},
		{"the others nearly time out too", sound("abc").with("a", Bucket, failed).with("bc", Bucket, taking(3*time.Second)), ""},
		{"refused while the others are slow", sound("abc").with("a", Bucket, Condition{Failing: time.Minute, Error: "denied"}).with("bc", Bucket, taking(3*time.Second)), "a bucket failing"},

		{"one is slow", sound("abc").with("a", Disk, slow), "a disk slow"},
		{"slower but quick enough", sound("abc").with("a", Disk, taking(100*time.Millisecond)), ""},
		{"all are slow", sound("abc").with("abc", Disk, slow), ""},
		{"most are slow", sound("abc").with("ab", Disk, slow), ""},
		{"slow for lack of a processor", busy, ""},
		{"slow beside a dead broker", sound("abc").with("a", Disk, slow).unregistered("c").unheard("c"), ""},
		{"the same among five", sound("abcde").with("a", Disk, slow).unregistered("c").unheard("c"), "a disk slow"},
		{"failing displaces slow", sound("abc").was("a", Slow, Disk).with("a", Disk, slow).with("b", Bucket, failed), "b bucket failing"},
		{"failing displaces recovering", sound("abc").was("a", Recovering, Disk).with("b", Bucket, failed), "b bucket failing"},
		{"slowness follows the load", sound("abc").was("a", Recovering, Bucket).with("b", Bucket, slow), "a bucket recovering"},
		{"another part is slow", sound("abc").was("a", Recovering, Bucket).with("b", Disk, slow), "b disk slow"},
		{"slow does not displace slow", sound("abc").was("b", Slow, Disk).with("b", Disk, slow).with("a", Bucket, slow), "b disk slow"},

		{"cut link", sound("abc").links("b", "c", failed).links("c", "b", failed), "b network partitioned, c network partitioned"},
		{"cut in one direction", sound("abc").links("b", "c", failed), "c network partitioned"},
		{"one direction of a cut link works again", sound("abc").was("b", Cut, Network).was("c", Cut, Network).links("b", "c", failed), "b network recovering, c network partitioned"},
		{"all links but one work again", sound("abc").was("b", Failing, Network).links("b", "c", failed), "b network recovering, c network partitioned"},
		{"cannot dial out", sound("abc").links("a", "bc", failed), "a network failing"},
		{"cannot be dialed", sound("abc").links("bc", "a", failed).unheard("a"), "a network failing"},
		{"an isolated broker blames no other", sound("abc").links("a", "bc", failed).unheard("bc"), ""},
		{"and does not clear itself", sound("abc").was("a", Failing, Network).links("a", "bc", failed).unheard("bc"), "a network failing"},
		{"all links fail", sound("abc").links("abc", "abc", failed), ""},
		{"slow links", sound("abc").links("a", "bc", slow).links("bc", "a", slow), "a network slow"},
		{"the port of a released broker hangs", sound("abc").links("a", "b", failed).unheard("bc"), "b network partitioned"},
	} {
		if got := describe(Judge(*test.Evidence)); got != test.want {
			t.Errorf("%s: demoted = %q, want %q", test.name, got, test.want)
		}
	}
}

func TestReturningTakesLongerAfterEachRelapse(t *testing.T) {
	e := sound("abc")
	step := func(c Condition, age time.Duration, want State) {
		t.Helper()
		e.with("a", Disk, c).Age["a"] = age
		if e.Previous = Judge(*e); e.Previous["a"].State != want {
			t.Fatalf("after %v: standing = %+v, want the state %q", age, e.Previous["a"], want)
		}
	}
	relapse := func(hold time.Duration) {
		t.Helper()
		step(failed, time.Minute, Failing)
		step(quick, time.Hour, Recovering)
		step(quick, hold-time.Second, Recovering)
		step(Condition{Working: hold - time.Second}, hold, Recovering) // One probe has failed meanwhile.
		step(quick, hold, Fit)
	}
	for _, minutes := range []time.Duration{1, 2, 4, 8, 15, 15} {
		relapse(minutes * time.Minute)
	}
	step(quick, longestHold, Fit)
	relapse(time.Minute)
}
