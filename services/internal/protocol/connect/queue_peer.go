package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of QueuePeerService and PurgePeerService.

func (s *queueService) RunQueueOperation(ctx context.Context, r *peerpb.RunQueueOperationRequest) (*peerpb.RunQueueOperationResponse, error) {
	c := queueCallIn(r)
	reply, err := s.api.Queues.CallShard(ctx, callerOf(ctx), c)
	if err != nil {
		return nil, err
	}
	return queueReplyOut(reply, c.Queue), nil
}

// RunQueueOperation implements queueapi.Forwarder.
func (f *forwarder) RunQueueOperation(ctx context.Context, c queueapi.QueueCall) (queueapi.QueueReply, error) {
	out, err := f.queuePeer.RunQueueOperation(via(ctx, f), queueCallOut(&c))
	if err != nil {
		return queueapi.QueueReply{}, queueErrorIn(&c, err)
	}
	return queueReplyIn(out, c.Queue)
}

// queueErrorIn is [leaderErrorIn] that keeps the kind of a refused append. Dead letters are refused only for their size.
func queueErrorIn(c *queueapi.QueueCall, err error) error {
	err = leaderErrorIn(err)
	letters, _ := c.Request.(queueapi.ShardAppendRequest)
	if len(letters.Batch) > batch.MaxBatch && api.Classify(err).Class == api.ClassInvalid {
		return meta.Errorf(batch.ErrTooLarge, "%w", err)
	}
	return err
}

func (s *queueService) AnnouncePurges(ctx context.Context, r *peerpb.AnnouncePurgesRequest) (*peerpb.AnnouncePurgesResponse, error) {
	var purged []meta.Tombstone
	for text, through := range r.GetThrough() {
		if name, err := meta.ParseStreamName(text); err == nil { // No copy has an invalid name.
			purged = append(purged, meta.Tombstone{Stream: name, Through: meta.Incarnation(through)})
		}
	}
	return &peerpb.AnnouncePurgesResponse{}, s.api.Queues.AnnouncePurges(ctx, callerOf(ctx), purged)
}

// AnnouncePurges implements queueapi.Forwarder.
func (f *forwarder) AnnouncePurges(ctx context.Context, purged []meta.Tombstone) error {
	m := &peerpb.AnnouncePurgesRequest{Through: map[string]uint64{}}
	for _, t := range purged {
		m.Through[t.Stream.String()] = uint64(t.Through)
	}
	_, err := f.purgePeer.AnnouncePurges(via(ctx, f), m)
	return leaderErrorIn(err)
}
