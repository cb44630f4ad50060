package cli

import (
	"io"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// trafficCost is one kind of traffic between zones.
type trafficCost struct {
	Kind      string  `json:"kind"`
	Estimated bool    `json:"estimated"` // The clients' zones are unknown, and assumed to be those of the brokers.
	Bytes     float64 `json:"bytesPerMonth"`
	Price     float64 `json:"pricePerGiB"`
	Cost      float64 `json:"costPerMonth"`
}

// addTraffic projects the traffic between zones to a month, if the brokers have zones.
func (r *costReport) addTraffic(brokers []*sdk.BucketRequests, price float64) {
	zones := map[string]bool{}
	kinds := []trafficCost{
		{Kind: "replication"}, {Kind: "readers with a zone"}, {Kind: "other readers", Estimated: true}, {Kind: "producers", Estimated: true},
	}
	for _, b := range brokers {
		t, seconds := b.GetTraffic(), b.GetPeriod().AsDuration().Seconds()
		if t.GetZone() == "" || seconds <= 0 {
			continue
		}
		zones[t.GetZone()] = true
		for i, bytes := range []uint64{t.GetReplicatedBytes(), t.GetSentFarBytes(), t.GetSentUnknownBytes(), t.GetAppendedBytes()} {
			kinds[i].Bytes += float64(bytes) * billingMonth.Seconds() / seconds
		}
	}
	if len(zones) == 0 {
		return
	}
	for _, x := range kinds {
		if x.Estimated {
			x.Bytes -= x.Bytes / float64(len(zones))
		}
		x.Price, x.Cost = price, x.Bytes/(1<<30)*price
		r.Traffic, r.TrafficCost = append(r.Traffic, x), r.TrafficCost+x.Cost
	}
}

func trafficBetween(a, b *varvev1.ZoneTraffic) *varvev1.ZoneTraffic {
	return &varvev1.ZoneTraffic{
		Zone: b.GetZone(), ReplicatedBytes: b.GetReplicatedBytes() - a.GetReplicatedBytes(), AppendedBytes: b.GetAppendedBytes() - a.GetAppendedBytes(),
		SentFarBytes: b.GetSentFarBytes() - a.GetSentFarBytes(), SentUnknownBytes: b.GetSentUnknownBytes() - a.GetSentUnknownBytes(),
	}
}

func (r *costReport) printTraffic(w io.Writer) {
	if r.Traffic == nil {
		return
	}
	printLine(w, "\nTRAFFIC BETWEEN ZONES\tA MONTH\tCOST A MONTH")
	for _, x := range r.Traffic {
		if x.Estimated {
			x.Kind += " (estimated)"
		}
		printLine(w, "%s\t%s\t%.2f", x.Kind, unit.RoundSize(uint64(x.Bytes)), x.Cost)
	}
	printLine(w, "\ntotal with traffic: %.2f a month", r.Cost+r.TrafficCost)
}
