package feature_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
	"github.com/varve-io/varve/services/internal/test/kafkasim"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// limitedSource is a source as a user with few rights sees it.
type limitedSource struct {
	*kafkasim.Cluster
	mayDescribeCluster bool
	hidesOrdersFrom    time.Time // If it is zero, the topic stays visible.
}

func (l limitedSource) Survey(ctx context.Context, selected func(string) bool) (source.Survey, error) {
	s, err := l.Cluster.Survey(ctx, selected)
	if !l.hidesOrdersFrom.IsZero() && time.Now().After(l.hidesOrdersFrom) {
		s.Topics = slices.DeleteFunc(s.Topics, func(t source.Topic) bool { return t.Name == "orders" })
	}
	return s, err
}

func (l limitedSource) ACLs(context.Context) (kadm.DescribedACLs, error) {
	if l.mayDescribeCluster {
		return nil, nil
	}
	return nil, kerr.ClusterAuthorizationFailed
}

func (m *move) moverFrom(s migrate.Source) *migrate.Mover {
	return migrate.New(migrate.Options{Source: s, Target: m.client, Namespace: "default"})
}

func TestALaterConfigDoesNotBringADeletedKeyBack(t *testing.T) {
	for _, config := range [][]string{{"delete.retention.ms", "86400000"}, {"cleanup.policy", "delete"}} {
		t.Run(config[0], func(t *testing.T) {
			runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
				m.kafka.CreateTopic("users", 1, "cleanup.policy", "compact", "delete.retention.ms", "60000")
				put := func(key string, value []byte) {
					m.kafka.Produce("users", 0, kafkasim.Batch{Records: []batch.Record{{Key: []byte(key), Value: value, Time: time.Now().UnixMilli()}}})
				}
				put("ada", []byte("secret"))
				m.copy()
				put("ada", nil)
				put("bob", []byte("public"))
				m.kafka.Compact("users")
				time.Sleep(2 * time.Minute)
				m.kafka.Compact("users")
				m.kafka.Configure("users", config...)
				m.copy()
				m.promote("users")
				m.requireEqual("users")
			})
		})
	}
}

func TestNothingIsPromotedWhileATopicIsHidden(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("payments", 1)
		m.copiedOrders()
		m.kafka.Hold("billing", "orders")
		mover := m.moverFrom(limitedSource{Cluster: m.kafka, mayDescribeCluster: true, hidesOrdersFrom: time.Now().Add(2 * time.Second)})
		_, err := mover.Promote(t.Context(), migrate.PromoteOptions{Still: time.Second, Wait: 10 * time.Second})
		requireText(t, "the error", err, "no longer shows topic orders")
		if got := m.status(false)["payments"].State; got != migrate.Copying {
			t.Errorf("the other topic is %s, want it not promoted", got)
		}
	})
}

func TestAPromotionMustSeeAllGroups(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		mover := m.moverFrom(limitedSource{Cluster: m.kafka})
		report, err := mover.Check(t.Context())
		m.Must(err)
		requireText(t, "the notes", report.Notes, "a promotion would be refused")
		_, err = mover.Promote(t.Context(), migrate.PromoteOptions{})
		requireText(t, "the error", err, "--visible-groups-only")
		_, err = mover.Promote(t.Context(), migrate.PromoteOptions{VisibleGroupsOnly: true, Wait: time.Minute})
		m.Must(err)
		m.requireEqual("orders")
	})
}

func TestPositionsThatAShardCannotHoldAreRefused(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		for i := range 400 {
			m.kafka.Commit(fmt.Sprint("group-", i), "orders", source.Position{Offset: 1, Metadata: strings.Repeat("x", 4000)})
		}
		requireText(t, "the error", m.tryPromote("orders"), "nothing was promoted")
	})
}

func TestEveryLateWriteIsReported(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		m.promote("orders")
		m.promote("orders")
		m.produce("orders", 0, 2)
		requireText(t, "the error of another promotion", m.tryPromote("orders"), "the source has got 6 offsets")
		m.kafka.CreateTopic("orders", 1)
		m.produce("orders", 0, 1)
		requireText(t, "the problem of a topic that was created again", m.status(false)["orders"].Problem, "the source has got 3 offsets")
	})
}

func TestCheckWarnsOfAShortDeleteRetention(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("users", 1, "cleanup.policy", "compact", "delete.retention.ms", "100")
		report, err := m.mover().Check(t.Context())
		m.Must(err)
		requireText(t, "the notes", report.Notes, "topic users keeps null values for only 100ms")
	})
}

func TestARunningCopyDoesNotBringADeletedStreamBack(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("done", 1)
		m.copiedOrders()
		mover := m.mover()
		m.copyWith(mover)
		m.promote("done")
		for _, name := range []string{"done", "orders"} {
			_, err := m.client.DeleteStream(t.Context(), name, 0)
			m.Must(err)
		}
		time.Sleep(time.Minute)
		requireText(t, "the problem", m.copyWith(mover)["orders"].Problem, "was deleted")
		for topic, status := range m.status(false) {
			if status.State != migrate.NotCopied {
				t.Errorf("topic %s is %s, want its stream to stay deleted", topic, status.State)
			}
		}
	})
}

func TestACopySaysThatItWaitsForTheBucket(t *testing.T) {
	b := failingBucket{mem.New("b"), new(atomic.Pointer[func(string) bool])}
	runMove(t, nodetest.Options{Bucket: b}, func(t *testing.T, m *move) {
		m.copiedOrders()
		m.produce("orders", 0, 5)
		b.refuses.Store(new(func(key string) bool { return strings.HasPrefix(key, "streams/") }))
		var command sync.WaitGroup
		command.Go(func() { _, _, _ = m.mover().Round(t.Context(), true) })
		m.Within(30*time.Second, "the command warns", func() bool { return m.warned("its bucket may be slow or unavailable") })
		b.refuses.Store(nil)
		command.Wait()
		m.promote("orders")
		m.requireEqual("orders")
	})
}
