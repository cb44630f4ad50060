package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

// Buffers implements [peer.Lender].
func (in *inbox) Buffers() *batch.Pool { return in.b.Buffers() }

// Buffers returns the pool for batches on their way to and from the log. Protocols share it with
// replication, because a broker that takes fewer appends usually receives more from other leaders.
func (b *Broker) Buffers() *batch.Pool { return &b.buffers }

// The reasons for dropping a peer's message.
const (
	dropUnknownKind    = "unknown_kind"
	dropUnknownVersion = "unknown_version"
	dropMalformed      = "malformed"
	dropTooLarge       = "too_large"
)

// peerDrops counts the messages from other brokers that cannot be used, and logs them at most
// once a minute for each broker and reason.
type peerDrops struct {
	logger *slog.Logger
	total  *prometheus.CounterVec

	mu     sync.Mutex
	logged map[peerDrop]time.Time
}

type peerDrop struct {
	from   meta.BrokerID
	reason string
}

func newPeerDrops(logger *slog.Logger, metrics prometheus.Registerer) *peerDrops {
	d := &peerDrops{logger: logger, logged: map[peerDrop]time.Time{}}
	d.total = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_peer_messages_dropped_total", Help: "Messages from other brokers that could not be understood, by reason.",
	}, []string{"reason"})
	for _, reason := range []string{dropUnknownKind, dropUnknownVersion, dropMalformed, dropTooLarge} {
		d.total.WithLabelValues(reason)
	}
	metrics.MustRegister(d.total)
	return d
}

// add records a dropped message.
func (d *peerDrops) add(from meta.BrokerID, reason string, err error) {
	d.total.WithLabelValues(reason).Inc()
	d.mu.Lock()
	defer d.mu.Unlock()
	key := peerDrop{from, reason}
	if last, ok := d.logged[key]; ok && time.Since(last) < time.Minute {
		return
	}
	d.logged[key] = time.Now()
	message := "dropped a message from another broker that can't be understood; compare their versions with `varve cluster status`"
	if reason == dropTooLarge {
		message = "a batch is too large for this broker's log, so its replica lags until the batch is archived"
	}
	d.logger.Warn(message, "peer", from, "reason", reason, "error", err)
}

// decodePeerMessage checks a message from another broker and returns the replica's message in it,
// or nil for a notice. With an error it returns the reason for dropping the message.
func decodePeerMessage(from peer.Identity, in peer.Message) (m *replica.Message, reason string, err error) {
	switch {
	case in.Kind != peer.KindReplica && in.Kind != peer.KindNotice:
		return nil, dropUnknownKind, fmt.Errorf("unknown message kind %d", in.Kind)
	case in.Version != 0:
		return nil, dropUnknownVersion, fmt.Errorf("unknown version %d of message kind %d", in.Version, in.Kind)
	case in.Kind == peer.KindNotice && len(in.Body) < peer.NoticeSize:
		return nil, dropMalformed, fmt.Errorf("notice of %d bytes, want at least %d", len(in.Body), peer.NoticeSize)
	case in.Kind == peer.KindNotice:
		return nil, "", nil // a later release may append fields
	}
	m, err = replica.DecodeMessage(in.Body)
	switch {
	case errors.Is(err, meta.ErrFormatLevel):
		return nil, dropUnknownVersion, err
	case err != nil:
		return nil, dropMalformed, err
	case !m.Kind.Known():
		return nil, dropUnknownKind, fmt.Errorf("unknown replica message kind %d", m.Kind)
	case m.From != from.Member || m.Boot != from.Boot:
		return nil, dropMalformed, fmt.Errorf("the message names sender %s with boot %d, the connection %s with boot %d", m.From, m.Boot, from.Member, from.Boot)
	}
	return m, "", nil
}
