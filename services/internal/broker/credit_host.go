package broker

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// noticeInterval is how often a broker repeats its notice of free space and time.
const noticeInterval = 5 * time.Second

// creditHost implements [credit.Host].
type creditHost struct{ b *Broker }

func (h creditHost) Brokers() []catalog.BrokerRow      { return h.b.registry.All() }
func (h creditHost) Reaches(id meta.BrokerID) bool     { return h.b.network.Reaches(id) }
func (h creditHost) Space() (free, total, limit int64) { return h.b.log.Room() }

func (h creditHost) LargestWrite() int64 {
	return h.b.log.MaxReserve()
}

func (h creditHost) SendNotice(to meta.BrokerID, notice []byte) {
	if to != h.b.self.Broker {
		h.b.network.Send(to, peer.Message{Kind: peer.KindNotice, Body: notice})
	}
}

// share books space for a batch on a quorum of the shard's replicas, or returns a channel to
// wait on. The caller releases the booked bytes when the batch is answered.
func (s *shard) share(bytes int64) (booked int64, wait <-chan struct{}) {
	s.mu.Lock()
	var others []meta.BrokerID
	if s.others != nil && s.row.Members > 1 {
		others, wait = s.others.brokers, s.others.paused
	}
	s.mu.Unlock()
	if len(others) == 0 || s.b.network == nil || wait != nil {
		return 0, wait
	}
	if wait := s.b.credit.Book(bytes, others); wait != nil {
		return 0, wait
	}
	return bytes, nil
}
