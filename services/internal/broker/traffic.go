package broker

import (
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

// Traffic is the bytes of records that a broker has exchanged since it started, as far as they may have crossed zones.
type Traffic struct {
	Zone        string
	Replicated  uint64 // Received from brokers in other zones.
	Appended    uint64 // Received from producers, whose zones are not known.
	SentFar     uint64 // Sent to readers in other zones.
	SentUnknown uint64 // Sent to readers that name no zone.
}

type traffic struct {
	replicated, appended, sent, sentFar, sentUnknown atomic.Uint64

	shards load.Meter
}

// Traffic returns the broker's counts.
func (b *Broker) Traffic() Traffic {
	t := &b.traffic
	return Traffic{b.registry.Self().Zone, t.replicated.Load(), t.appended.Load(), t.sentFar.Load(), t.sentUnknown.Load()}
}

// Sent returns the bytes that all readers have got.
func (b *Broker) Sent() uint64 { return b.traffic.sent.Load() }

// CountSent counts the bytes that a reader gets. Its zone may be empty.
func (b *Broker) CountSent(zone string, bytes int) {
	b.traffic.sent.Add(uint64(bytes))
	if zone == "" {
		b.traffic.sentUnknown.Add(uint64(bytes))
	} else if !b.InZone(zone) {
		b.traffic.sentFar.Add(uint64(bytes))
	}
}

func (b *Broker) countReplicated(from meta.BrokerID, bytes int) {
	if bytes == 0 || b.opts.Cluster.Zone == "" {
		return
	}
	if sender, ok := b.registry.Find(from); ok && !b.InZone(sender.Zone) {
		b.traffic.replicated.Add(uint64(bytes))
	}
}
