package feature_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file checks that a stopped group gets the error of a trim exactly if it has missed a record.

// consumeOne runs a member of the group "readers" for one record, which it commits.
func consumeOne(c *nodetest.Cluster, stream string) (string, error) {
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	group := c.Any().SDK().Group(stream, "readers")
	for record, err := range group.Records(ctx) {
		if err != nil {
			return "", err
		}
		return string(record.Value), group.Commit(ctx, record)
	}
	return "", context.Cause(ctx)
}

func wantConsumed(c *nodetest.Cluster, stream, want string) {
	c.T.Helper()
	if got, err := consumeOne(c, stream); err != nil || got != want {
		c.T.Fatalf("the group gets %q (error %v), want %q", got, err, want)
	}
}

func wantLossReported(c *nodetest.Cluster, stream string) {
	c.T.Helper()
	if got, err := consumeOne(c, stream); !errors.Is(err, sdk.ErrOffsetOutOfRange) {
		c.T.Fatalf("the group gets %q (error %v), want %v", got, err, sdk.ErrOffsetOutOfRange)
	}
}

func appendAborted(c *nodetest.Cluster, stream string) {
	c.T.Helper()
	abort := errors.New("abort")
	err := c.Any().SDK().Transact(c.Context(), func(tx *sdk.Tx) error {
		c.Must(tx.Append(c.Context(), stream, sdk.Record{Value: []byte("aborted")}))
		return abort
	})
	if !errors.Is(err, abort) {
		c.T.Fatalf("the transaction ends with %v, want its abort", err)
	}
}

// withStoppedGroup has a stream with one record, which the group has read.
func withStoppedGroup(t *testing.T, settings *varvev1.StreamSettings, test func(*feedWorld, meta.ShardID)) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(_ *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		id := c.CreateWith(&varvev1.CreateStreamRequest{Stream: heldStream, Settings: settings})[0]
		c.Append(id, "read")
		wantConsumed(c, heldStream, "read")
		test(&feedWorld{Cluster: c}, id)
	})
}

func TestStoppedGroupMissesNoAbortedRecord(t *testing.T) {
	t.Run("trim", func(t *testing.T) {
		withStoppedGroup(t, nil, func(w *feedWorld, id meta.ShardID) {
			appendAborted(w.Cluster, heldStream)
			appendAborted(w.Cluster, heldStream)
			w.Append(id, "next")
			w.trim(id, 2)
			w.trim(id, 3)
			wantConsumed(w.Cluster, heldStream, "next")
		})
	})
	t.Run("retention", func(t *testing.T) {
		withStoppedGroup(t, forAMinute(), func(w *feedWorld, id meta.ShardID) {
			appendAborted(w.Cluster, heldStream)
			awaitFirstOffset(w.Cluster, id, 2)
			w.Append(id, "next")
			wantConsumed(w.Cluster, heldStream, "next")
		})
	})
}

func TestStoppedGroupMissesNoPurgedCopy(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("ada", "read")
		wantConsumed(w.Cluster, feedStream, "read")
		w.source("bob", purgedValue, purgedValue)
		w.awaitCopies(3)
		w.purge("n/chat/bob")
		w.trim(w.feed, 3)
		w.Append(id, "next")
		wantConsumed(w.Cluster, feedStream, "next")
	})
}

func TestStoppedGroupLearnsOfALossAmongAbortedRecords(t *testing.T) {
	t.Run("between them", func(t *testing.T) {
		withStoppedGroup(t, nil, func(w *feedWorld, id meta.ShardID) {
			appendAborted(w.Cluster, heldStream)
			w.Append(id, "lost")
			appendAborted(w.Cluster, heldStream)
			w.trim(id, 4)
			wantLossReported(w.Cluster, heldStream)
		})
	})
	t.Run("in an open transaction", func(t *testing.T) {
		withStoppedGroup(t, nil, func(w *feedWorld, id meta.ShardID) {
			appendAborted(w.Cluster, heldStream)
			w.Must(w.Any().SDK().Transact(w.Context(), func(tx *sdk.Tx) error {
				w.Must(tx.Append(w.Context(), heldStream, sdk.Record{Value: []byte("lost")}))
				w.trim(id, 3)
				return nil
			}))
			wantLossReported(w.Cluster, heldStream)
		})
	})
}

func TestATrimOverAGapDoesNotFailTheNextConditionalCommit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := &feedWorld{Cluster: c}
		id := c.Create(heldStream, 1)[0]
		commit := func(expected, next uint64) error {
			return errorOf(c.Any().SDK().CommitPosition(c.Context(), heldStream, "reader", sdk.Position{Offset: next}, sdk.CommitOptions{Expected: &expected}))
		}
		wantConflict := func(expected, next uint64) {
			t.Helper()
			if err := commit(expected, next); !errors.Is(err, sdk.ErrConditionFailed) {
				t.Fatalf("the commit that expects offset %d returns %v, want %v", expected, err, sdk.ErrConditionFailed)
			}
		}
		c.Append(id, "read")
		c.Must(commit(0, 1))
		appendAborted(c, heldStream)
		appendAborted(c, heldStream)
		c.Append(id, "next")
		c.Append(id, "last")
		w.trim(id, 2)
		w.trim(id, 3)
		stored, err := c.Any().Broker.Positions(c.Context(), id, "reader")
		c.Must(err)
		if p := stored.Groups[0]; p.Offset != 3 || p.ClientMetadata() != "" {
			t.Fatalf("the group is at offset %d with the metadata %q, want 3 and none", p.Offset, p.ClientMetadata())
		}
		wantConflict(0, 4)
		c.Must(commit(1, 4))
		w.trim(id, 4)
		wantConflict(1, 5) // A second reader still notices the first.
	})
}
