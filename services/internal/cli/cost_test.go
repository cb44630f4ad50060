package cli

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func countOf(broker string, started int64, period time.Duration, puts uint64) *sdk.BucketRequests {
	return &sdk.BucketRequests{Broker: broker, StartTime: timestamppb.New(time.Unix(started, 0)), Period: durationpb.New(period), Puts: puts}
}

func TestCostProjectsEachBrokerAtItsOwnRate(t *testing.T) {
	a, b := countOf("a", 1, time.Hour, 100), countOf("b", 1, 24*time.Hour, 1000)
	a.Lists, a.Gets, a.Heads, a.Deletes = 1, 2, 3, 4
	r := prices{put: 1, list: 10, get: 100, delete: 1000}.ofRequests([]*sdk.BucketRequests{a, b, {Broker: "c", UnknownReason: "it is down"}})
	r.addStored([]*sdk.BucketFolder{{Name: "streams/", Objects: 7, Bytes: 3 << 29}}, 2)

	// A month has 720 hours, so a and b send 72,000 and 30,000 PUTs.
	const want = 102 + 0.72*10 + 0.72*(2+3)*100 + 0.72*4*1000 + 1.5*2
	if math.Abs(r.Cost-want) > 1e-6 {
		t.Errorf("cost = %v, want %v: %+v", r.Cost, want, r)
	}
	var text strings.Builder
	r.print(&text)
	for _, line := range []string{"PUT\t102000\t1\t102.00", "streams/\t7\t1.5GiB\t3.00", "broker c are missing: it is down", "total: 3352.20 a month"} {
		if !strings.Contains(text.String(), line+"\n") {
			t.Errorf("the report lacks %q:\n%s", line, &text)
		}
	}
}

func TestCostOfAPeriodSurvivesRestarts(t *testing.T) {
	silent := func(name string) *sdk.BucketRequests {
		return &sdk.BucketRequests{Broker: name, UnknownReason: "no answer"}
	}
	first := []*sdk.BucketRequests{
		countOf("steady", 1, time.Hour, 500), countOf("restarted", 1, time.Hour, 500), silent("late"), countOf("silent", 1, time.Hour, 500), countOf("stopped", 1, time.Hour, 500),
	}
	second := []*sdk.BucketRequests{
		countOf("steady", 1, time.Hour+time.Minute, 507), countOf("restarted", 2, time.Second, 3), countOf("late", 1, time.Hour, 9), silent("silent"), countOf("new", 2, time.Second, 1),
	}
	want := []brokerUsage{
		{Name: "steady", Seconds: 60, Puts: 7}, {Name: "restarted", Seconds: 1, Puts: 3}, {Name: "late", Seconds: 3600, Puts: 9},
		{Name: "silent", Unknown: "no answer"}, {Name: "new", Seconds: 1, Puts: 1}, {Name: "stopped", Unknown: "it stopped during the period"},
	}
	if got := (prices{}).ofRequests(requestsBetween(first, second)).Brokers; !slices.Equal(got, want) {
		t.Errorf("brokers = %+v\nwant %+v", got, want)
	}
}

func TestCostShowsTheTrafficBetweenZones(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Zones: true}, func(t *testing.T, c *nodetest.Cluster) {
		const size = 900_000
		id, client := c.Create("logs/app", 1)[0], c.SDK(sdk.Options{})
		first, err := client.BucketRequests(t.Context())
		c.Must(err)
		end := time.After(time.Minute)
		c.AppendBatch(id, nodetest.Encode(t, batch.None, batch.Record{Value: make([]byte, size)}))
		c.Settle()
		for _, zone := range []string{"a", "b", "c", "elsewhere", "", ""} {
			for _, err := range c.SDK(sdk.Options{Zone: zone}).Read(t.Context(), "logs/app", sdk.FromStart()) {
				c.Must(err)
			}
		}
		<-end
		second, err := client.BucketRequests(t.Context())
		c.Must(err)
		var r costReport
		r.addTraffic(requestsBetween(first, second), 2)
		for i, copies := range []float64{2, 1, 2 * 2.0 / 3, 2.0 / 3} {
			if want := copies * size * billingMonth.Minutes() / (1 << 30) * 2; math.Abs(r.Traffic[i].Cost/want-1) > 0.01 {
				t.Errorf("%s costs %.2f, want %.2f", r.Traffic[i].Kind, r.Traffic[i].Cost, want)
			}
		}
	})
}
