package cli

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
)

const billingMonth = 30 * 24 * time.Hour

// prices are what an object store charges for 1,000 requests, and for 1 GiB in a month. Transfer is
// the price of 1 GiB between zones.
type prices struct{ put, list, get, delete, storage, transfer float64 }

// costReport is the output of "varve cluster cost".
type costReport struct {
	Brokers  []brokerUsage `json:"brokers"`
	Requests []requestCost `json:"requests"`
	Stored   []storedCost  `json:"stored,omitzero"` // Nil if the bucket was not listed.
	Cost     float64       `json:"costPerMonth"`    // Of the bucket.

	Traffic     []trafficCost `json:"traffic,omitzero"`
	TrafficCost float64       `json:"trafficCostPerMonth"`
}

type brokerUsage struct {
	Name         string  `json:"name"`
	Unknown      string  `json:"unknownReason,omitempty"`
	Seconds      float64 `json:"seconds"`
	Puts         uint64  `json:"puts"`
	Lists        uint64  `json:"lists"`
	Gets         uint64  `json:"gets"`
	Heads        uint64  `json:"heads"`
	Deletes      uint64  `json:"deletes"`
	WrittenBytes uint64  `json:"writtenBytes"`
	ReadBytes    uint64  `json:"readBytes"`
}

type requestCost struct {
	Operation string  `json:"operation"`
	PerMonth  float64 `json:"perMonth"`
	Price     float64 `json:"pricePerThousand"`
	Cost      float64 `json:"costPerMonth"`
}

type storedCost struct {
	Folder  string  `json:"folder"`
	Objects uint64  `json:"objects"`
	Bytes   uint64  `json:"bytes"`
	Price   float64 `json:"pricePerGiB"`
	Cost    float64 `json:"costPerMonth"`
}

// ofRequests projects each broker's requests to a month at that broker's own rate, and prices the sum.
func (p prices) ofRequests(brokers []*sdk.BucketRequests) *costReport {
	r := &costReport{Requests: []requestCost{
		{Operation: "PUT", Price: p.put}, {Operation: "LIST", Price: p.list}, {Operation: "GET", Price: p.get},
		{Operation: "HEAD", Price: p.get}, {Operation: "DELETE", Price: p.delete},
	}}
	for _, b := range brokers {
		seconds := b.GetPeriod().AsDuration().Seconds()
		r.Brokers = append(r.Brokers, brokerUsage{
			Name: b.GetBroker(), Unknown: b.GetUnknownReason(), Seconds: seconds,
			Puts: b.GetPuts(), Lists: b.GetLists(), Gets: b.GetGets(), Heads: b.GetHeads(), Deletes: b.GetDeletes(),
			WrittenBytes: b.GetWrittenBytes(), ReadBytes: b.GetReadBytes(),
		})
		if seconds <= 0 {
			continue
		}
		for i, count := range []uint64{b.GetPuts(), b.GetLists(), b.GetGets(), b.GetHeads(), b.GetDeletes()} {
			r.Requests[i].PerMonth += float64(count) * billingMonth.Seconds() / seconds
		}
	}
	for i := range r.Requests {
		x := &r.Requests[i]
		x.Cost = x.PerMonth / 1000 * x.Price
		r.Cost += x.Cost
	}
	return r
}

// addStored adds the cost of keeping the folders at their present size.
func (r *costReport) addStored(folders []*sdk.BucketFolder, price float64) {
	r.Stored = []storedCost{}
	for _, f := range folders {
		cost := float64(f.GetBytes()) / (1 << 30) * price
		r.Stored = append(r.Stored, storedCost{Folder: f.GetName(), Objects: f.GetObjects(), Bytes: f.GetBytes(), Price: price, Cost: cost})
		r.Cost += cost
	}
}

// requestsBetween returns the requests between two counts. A broker that has no comparable first
// count, because it has restarted or did not report, is counted since it started.
func requestsBetween(first, second []*sdk.BucketRequests) (between []*sdk.BucketRequests) {
	earlier := map[string]*sdk.BucketRequests{}
	for _, a := range first {
		earlier[a.GetBroker()] = a
	}
	for _, b := range second {
		a := earlier[b.GetBroker()]
		delete(earlier, b.GetBroker())
		if b.GetUnknownReason() == "" && a.GetStartTime().AsTime().Equal(b.GetStartTime().AsTime()) {
			b = &sdk.BucketRequests{
				Broker: b.GetBroker(), Period: durationpb.New(b.GetPeriod().AsDuration() - a.GetPeriod().AsDuration()),
				Puts: b.GetPuts() - a.GetPuts(), Lists: b.GetLists() - a.GetLists(), Gets: b.GetGets() - a.GetGets(),
				Heads: b.GetHeads() - a.GetHeads(), Deletes: b.GetDeletes() - a.GetDeletes(),
				WrittenBytes: b.GetWrittenBytes() - a.GetWrittenBytes(), ReadBytes: b.GetReadBytes() - a.GetReadBytes(),
				Traffic: trafficBetween(a.GetTraffic(), b.GetTraffic()),
			}
		}
		between = append(between, b)
	}
	for _, a := range first {
		if earlier[a.GetBroker()] != nil {
			between = append(between, &sdk.BucketRequests{Broker: a.GetBroker(), UnknownReason: "it stopped during the period"})
		}
	}
	return between
}
