package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// outbox sends the messages that cannot leave under a shard's lock: those whose entries must be
// read from the log, and retransmissions.
type outbox struct {
	b     *Broker
	reads chan logRead
	hurry atomic.Bool // Retransmit on the next tick without waiting for the retry timer.
}

// logRead is a message whose entries must be read from the log.
type logRead struct {
	s      *shard
	number wal.ShardNumber
	letter
}

// deliver attaches entries that are read from the log.
func (o *outbox) deliver(ctx context.Context) error {
	b := o.b
	for {
		select {
		case j := <-o.reads:
			var memory []*batch.Shared
			list, err := b.log.ReadOn(j.number, j.first, letterBytes, &wal.Cursor{Room: func(n int) []byte {
				buf := b.buffers.Borrow(n)
				memory = append(memory, b.buffers.Share(buf))
				return buf
			}})
			if err != nil || len(list) == 0 {
				continue // The log has dropped them. The replica will ask again or send its base.
			}
			for len(list) > 0 && list[len(list)-1].LSN > j.last {
				list = list[:len(list)-1]
			}
			b.network.Send(j.to, peer.Message{Body: j.body, Entries: list, Memory: memory})
		case <-ctx.Done():
			return nil
		}
	}
}

// retransmit ticks the shards that wait for other replicas, which send unanswered messages again
// with a backoff. It also sends the notices of flow control.
func (o *outbox) retransmit(ctx context.Context) error {
	b := o.b
	tick := time.NewTicker(shortGap)
	defer tick.Stop()
	for told := b.moment(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		now := b.moment()
		again := told.age(now) >= noticeInterval
		if again {
			told = now
			b.wallClock.LogSkew()
		}
		b.credit.Announce(again)
		hurry := o.hurry.Swap(false)
		for _, s := range b.busy.take(&b.busy.waiting) {
			s.tick(hurry)
		}
	}
}

// say sends a message that comes from the broker and not from a replica.
func (o *outbox) say(to meta.Member, m *replica.Message) {
	b := o.b
	m.From, m.Boot, m.To = b.self, b.boot, to
	b.network.Send(to.Broker, peer.Message{Body: m.AppendTo(nil)})
}
