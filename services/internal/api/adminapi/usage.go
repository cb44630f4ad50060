package adminapi

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/tiering/bucket"
)

// One call of [Usage.Measure] ends after this many objects or this much time.
const measureObjects, measureTime = 100_000, 5 * time.Second

// Usage holds the operations that report what the cluster uses of its object store.
type Usage struct{ *state }

// UsagePeers is the part of [Peers] that [Usage] uses.
type UsagePeers interface {
	// BucketRequests calls [Usage.Requests] on the broker at an address, for that broker alone.
	BucketRequests(ctx context.Context, hop api.Hop) (BucketRequests, Traffic, error)
}

// BucketRequests counts what one process has asked of the bucket.
type BucketRequests struct {
	Start                             time.Time
	Period                            time.Duration
	Puts, Gets, Heads, Lists, Deletes uint64
	ReadBytes, WrittenBytes           uint64
}

// Traffic counts the bytes that may have crossed zones.
type Traffic = broker.Traffic

// BrokerRequests is the request counts of a broker.
type BrokerRequests struct {
	BucketRequests
	Traffic Traffic
	Broker  string
	Unknown string // Why the broker did not report; empty if it did.
}

// BucketFolder is the objects in one top-level folder of the bucket.
type BucketFolder struct {
	Name           string
	Objects, Bytes uint64
}

// BucketLister has the signature of [bucket.Bucket.List].
type BucketLister func(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error]

// Requests returns the request counts of all registered brokers by name, or only of this one.
func (u Usage) Requests(ctx context.Context, by api.Caller, local bool) ([]BrokerRequests, error) {
	if err := u.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statsPeerWait)
	defer cancel()
	registered, _ := u.broker.Registry().Watch()
	out := make([]BrokerRequests, 1, 1+len(registered))
	out[0] = BrokerRequests{Broker: string(u.core.Self().Broker), BucketRequests: u.opts.BucketRequests()}
	out[0].Traffic = u.broker.Traffic()
	var calls sync.WaitGroup
	for _, b := range registered {
		if local || b.ID == u.core.Self().Broker {
			continue
		}
		out = append(out, BrokerRequests{Broker: string(b.ID)})
		to := &out[len(out)-1] // The capacity of out suffices, so this stays valid.
		calls.Go(func() {
			var err error
			if to.BucketRequests, to.Traffic, err = u.opts.Peers.BucketRequests(ctx, u.core.HopTo(by, b.ID)); err != nil {
				to.Unknown = err.Error()
			}
		})
	}
	calls.Wait()
	slices.SortFunc(out, func(a, b BrokerRequests) int { return cmp.Compare(a.Broker, b.Broker) })
	return out, nil
}

// Measure lists the part of the bucket that follows a page token, and sums it by top-level folder.
// The next token is empty at the end of the bucket.
func (u Usage) Measure(ctx context.Context, by api.Caller, token string) (_ []BucketFolder, next string, _ error) {
	if err := u.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, "", err
	}
	if token != "" {
		if err := bucket.CheckKey(token); err != nil {
			return nil, "", fmt.Errorf("page token: %w", err)
		}
	}
	sums, count, began := map[string]BucketFolder{}, 0, time.Now()
	for info, err := range u.opts.ListBucket(ctx, "", token) {
		if err != nil {
			return nil, "", err
		}
		name := info.Key[:strings.IndexByte(info.Key, '/')+1]
		sums[name] = BucketFolder{name, sums[name].Objects + 1, sums[name].Bytes + uint64(info.Size)}
		// Another program may have stored a key that is not valid as a token.
		if count++; (count >= measureObjects || time.Since(began) >= measureTime) && bucket.CheckKey(info.Key) == nil {
			next = info.Key
			break
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b BucketFolder) int { return cmp.Compare(a.Name, b.Name) }), next, nil
}
