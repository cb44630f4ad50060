package kafka

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/services/internal/api"
)

const (
	// When the timeout of a request passes, Kafka answers and finishes the work later. Varve
	// stops, so it allows at least minAdminTime, which is below the clients' request timeouts.
	minAdminTime = 25 * time.Second
	maxAdminTime = 2 * time.Minute

	// adminWorkers is how many topics or partitions of one request are worked on at once.
	adminWorkers = 16
)

// adminContext bounds the time for a request that administers topics.
func adminContext(ctx context.Context, timeoutMillis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(max(time.Duration(timeoutMillis)*time.Millisecond, minAdminTime), maxAdminTime))
}

// adminCodes returns the codes for a request about whole topics. It has no leader, so a failure of
// the catalog is a timeout. invalid is the code for a request that breaks one of Varve's rules.
func adminCodes(invalid int16) codes {
	return codes{
		api.ClassInvalid: invalid, api.ClassNotLeader: CodeRequestTimedOut,
		api.ClassNoQuorum: CodeRequestTimedOut, api.ClassUnavailable: CodeRequestTimedOut,
	}
}

// administer calls f for 0 to n-1, adminWorkers at a time.
func (c *call) administer(n int, f func(i int)) {
	var g errgroup.Group
	g.SetLimit(adminWorkers)
	for i := range n {
		g.Go(func() error {
			c.conn.contain(func() { f(i) })
			return nil
		})
	}
	_ = g.Wait() // No call returns an error.
}

// refuseRepeats returns the first of the items that have the same key, in order, and for each an error
// if there were several. Kafka applies none of them, because their order is not defined.
func refuseRepeats[T any, K comparable](items []T, key func(T) K) (firsts []T, repeated []error) {
	at := map[K]int{}
	for _, item := range items {
		if i, ok := at[key(item)]; !ok {
			at[key(item)] = len(firsts)
			firsts, repeated = append(firsts, item), append(repeated, nil)
		} else if repeated[i] == nil {
			repeated[i] = refuse(CodeInvalidRequest, "the request names this resource more than once")
		}
	}
	return firsts, repeated
}

// existingTopic returns a topic's stream as the catalog has it now. An invalid name counts as
// that of a missing topic, as in Kafka.
func (s *Server) existingTopic(ctx context.Context, c *call, topic string) (api.Stream, error) {
	ref, err := c.stream(topic)
	if err != nil {
		return api.Stream{}, refuse(CodeUnknownTopicOrPartition, "%v", err)
	}
	return s.api.Streams.Get(ctx, c.caller, ref.Name)
}

// exactStream returns a reference to st that no later stream of the same name matches.
func exactStream(st api.Stream) api.StreamRef {
	return api.StreamRef{Name: st.Name.String(), Incarnation: new(st.Incarnation)}
}
