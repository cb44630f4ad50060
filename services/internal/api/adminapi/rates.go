package adminapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
)

const minRatePeriod, maxRatePeriod = 100 * time.Millisecond, time.Minute

// NamedRate is the append rate of a stream or a broker.
type NamedRate struct {
	Name           string
	Records, Bytes float64     // Per second.
	Unknown        string      // Why the rate could not be measured; empty if it is known.
	Load           *BrokerLoad // Only for a broker.
}

// BrokerLoad is a broker's read rate and its use of the disk.
type BrokerLoad struct {
	ReadBytes         float64 // Per second.
	LogUsed, LogLimit int64
	DiskFree          *uint64 // Nil if unknown.
}

// Rates is the result of a measurement.
type Rates struct {
	Streams []NamedRate // Those that were appended to, busiest first.
	Brokers []NamedRate // By name.
	Latency Latencies   // Of the batches that a quorum acknowledged.
}

// Latencies is a histogram of the latencies of appends.
type Latencies = broker.Latencies

// RatesRequest describes a measurement.
type RatesRequest struct {
	Period time.Duration
	Limit  uint32 // The most streams to return; zero selects the default.
	Local  bool   // Measure only on this broker.
}

// Rates measures the append rates on all brokers during a period. Its cost depends on the streams
// that are written to, not on those that exist. A broker that does not report is marked unknown,
// and its appends are missing from the streams' rates.
func (s Stats) Rates(ctx context.Context, by api.Caller, r RatesRequest) (Rates, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return Rates{}, err
	}
	limit, err := api.ListSize("limit", r.Limit)
	if err != nil {
		return Rates{}, err
	}
	if r.Period < minRatePeriod || r.Period > maxRatePeriod {
		return Rates{}, meta.Invalidf("period %s is out of range: use %s to %s", unit.Duration(r.Period), unit.Duration(minRatePeriod), unit.Duration(maxRatePeriod))
	}
	ctx, cancel := context.WithTimeout(ctx, r.Period+statsPeerWait)
	defer cancel()
	defer context.AfterFunc(s.core.Draining, cancel)()
	var peers []meta.BrokerID
	registered, _ := s.broker.Registry().Watch()
	for _, b := range registered {
		if !r.Local && b.ID != s.core.Self().Broker {
			peers = append(peers, b.ID)
		}
	}
	parts := make([]Rates, len(peers))
	var calls sync.WaitGroup
	for i, id := range peers {
		calls.Go(func() {
			var err error
			if parts[i], err = s.opts.Peers.LocalRates(ctx, s.core.HopTo(by, id), r.Period); err != nil {
				parts[i] = Rates{Brokers: []NamedRate{{Name: string(id), Unknown: err.Error()}}}
			}
		})
	}
	own, err := s.localRates(ctx, r.Period)
	if err != nil {
		cancel()
	}
	calls.Wait()
	if errors.Is(err, context.Canceled) && s.core.Draining.Err() != nil {
		err = api.ErrStopping
	}
	return mergeRates(append(parts, own), limit), err
}

func (s Stats) localRates(ctx context.Context, period time.Duration) (out Rates, _ error) {
	before, sent, began := s.broker.QuorumLatencies(), s.broker.Sent(), time.Now()
	streams, err := s.broker.MeasureRates(ctx, period)
	out.Latency = s.broker.QuorumLatencies().Since(before)
	var total broker.Rate
	for name, r := range streams {
		total = total.Plus(r)
		out.Streams = append(out.Streams, NamedRate{Name: name.String(), Records: r.Records, Bytes: r.Bytes})
	}
	log := s.broker.Log().Status()
	load := &BrokerLoad{ReadBytes: float64(s.broker.Sent()-sent) / max(period, time.Since(began)).Seconds(), LogUsed: log.Used, LogLimit: log.Limit}
	if free, err := s.opts.DiskFree(); err == nil {
		load.DiskFree = &free
	}
	out.Brokers = []NamedRate{{Name: string(s.core.Self().Broker), Records: total.Records, Bytes: total.Bytes, Load: load}}
	return out, err
}

// mergeRates sums each stream over the brokers and keeps the busiest.
func mergeRates(parts []Rates, limit int) (out Rates) {
	at := map[string]int{}
	out.Latency = Latencies{}
	for _, part := range parts {
		for bound, n := range part.Latency {
			out.Latency[bound] += n
		}
		out.Brokers = append(out.Brokers, part.Brokers...)
		for _, r := range part.Streams {
			if i, ok := at[r.Name]; ok {
				out.Streams[i].Records += r.Records
				out.Streams[i].Bytes += r.Bytes
			} else {
				at[r.Name], out.Streams = len(out.Streams), append(out.Streams, r)
			}
		}
	}
	slices.SortFunc(out.Brokers, func(a, b NamedRate) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(out.Streams, func(a, b NamedRate) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Name, b.Name))
	})
	out.Streams = out.Streams[:min(len(out.Streams), limit)]
	return out
}
