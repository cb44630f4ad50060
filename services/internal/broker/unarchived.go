package broker

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file tells what a broker holds that the bucket lacks, and archives that before the last brokers stop.

// Horizon is how far the replicas of one broker are archived. Its JSON is sent between brokers.
type Horizon struct {
	Now meta.Micros `json:"now"`
	// Before is a time before which the bucket has every change that a client has made in these replicas.
	Before meta.Micros `json:"before"`
	// LastCommit is no earlier than the last change of a position that this broker knows, or 0.
	LastCommit meta.Micros `json:"last_commit"`
}

// Horizon reads a few entries of each shard that has unarchived ones.
func (b *Broker) Horizon() Horizon {
	now := meta.MicrosOf(b.opts.Now())
	h := Horizon{Now: now, Before: now, LastCommit: meta.Micros(b.lastCommit.Load())}
	for _, s := range b.shards.unsorted() {
		st := archiveShard{s}.Status()
		if st.Placed != 0 {
			h.LastCommit = max(h.LastCommit, st.LastTime)
		}
		if !st.Unarchived() || s.untrusted() {
			continue
		}
		since := s.archive.UnarchivedSince(&st)
		if since > now { // A clock has been set back, so the entry may be of any age.
			since = 0
		}
		h.Before = min(h.Before, since)
	}
	return h
}

func (s *shard) untrusted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.Stranger()
}

// Departure describes the stop of a broker. Its JSON is sent between brokers.
type Departure struct {
	Broker meta.Member    `json:"broker"`
	Boot   meta.BootNonce `json:"boot"`
	// Present are the brokers that run, and Staying those of them that are not stopping.
	Present []meta.BrokerID `json:"present"`
	Staying []meta.BrokerID `json:"staying"`
	// All says that every shard is concerned. Otherwise only those are that lose their quorum.
	All bool `json:"all"`
	// For bounds how long those shards refuse changes.
	For time.Duration `json:"for"`
	// Elect names shards that some replica waits for. Their leader may have no other reason to serve them.
	Elect []meta.ShardID `json:"elect"`
}

// concerns reports whether a shard with the given members must be archived before the stop.
func (d *Departure) concerns(members []meta.BrokerID) bool {
	return d.All || slices.Contains(members, d.Broker.Broker) && !hasMajority(members, d.Staying)
}

// hasMajority assumes one if the members are not known.
func hasMajority(members, among []meta.BrokerID) bool {
	n := 0
	for _, id := range members {
		if slices.Contains(among, id) {
			n++
		}
	}
	return 2*n > len(members) || members == nil
}

// memberBrokers returns the brokers with a replica of the shard. It returns nil if they are not known, because the
// shard has not been used since the start. s.mu is held.
func (s *shard) memberBrokers() []meta.BrokerID {
	if len(s.otherReplicas()) == 0 && s.row.Members != 1 && s.b.ConfiguredReplicas() > 1 {
		return nil
	}
	return append([]meta.BrokerID{s.b.self.Broker}, s.otherReplicas()...)
}

func (s *shard) lockedMemberBrokers() []meta.BrokerID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memberBrokers()
}

// Neighbors returns this broker and those with which it shares a shard. It also reports whether any of its
// shards lacks a quorum among the given brokers.
func (b *Broker) Neighbors(among []meta.BrokerID) (all []meta.BrokerID, losesQuorum bool) {
	all = []meta.BrokerID{b.self.Broker}
	for _, s := range b.shards.unsorted() {
		members := s.lockedMemberBrokers()
		losesQuorum = losesQuorum || !hasMajority(members, among)
		for _, id := range members {
			if !slices.Contains(all, id) {
				all = append(all, id)
			}
		}
	}
	return all, losesQuorum
}

// Remainder is what a broker has left to archive for a [Departure]. Its JSON is sent between brokers.
type Remainder struct {
	Waiting int `json:"waiting"` // unarchived shards that have a quorum
	Working int `json:"working"` // those of them that are being archived here without a failure
	Missing int `json:"missing"` // shards with committed entries that the bucket lacks
	// Shards names some of the missing ones, and Unled some of the waiting ones that are not led here.
	Shards []meta.ShardID `json:"shards"`
	Unled  []meta.ShardID `json:"unled"`
}

// maxNamed bounds the lists of a [Remainder].
const maxNamed = 1000

// ArchiveFor makes the shards that a stop concerns refuse changes, and begins to archive them. It does not wait.
func (b *Broker) ArchiveFor(d Departure) (r Remainder) {
	first := b.departures.add(d, b.moment()+moment(d.For))
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	elect := func(s *shard) { _ = s.lead(ended) } // The election goes on, and the next call sees its result.
	for _, id := range d.Elect {
		if s := b.shards.find(id); s != nil {
			elect(s)
		}
	}
	for _, s := range b.shards.unsorted() {
		st := archiveShard{s}.Status()
		if !st.Unarchived() || s.untrusted() {
			continue
		}
		members := s.lockedMemberBrokers()
		if !d.concerns(members) {
			continue
		}
		if st.CommittedUnarchived() {
			r.Missing++
			r.Shards = appendNamed(r.Shards, s.id)
		}
		if !hasMajority(members, d.Present) {
			continue
		}
		r.Waiting++
		if !s.serving.Load() {
			r.Unled = appendNamed(r.Unled, s.id)
			elect(s)
			continue
		}
		if first {
			s.archive.RetryNow()
		}
		if s.archive.Hurry(&st) {
			r.Working++
		}
	}
	return r
}

func appendNamed(list []meta.ShardID, id meta.ShardID) []meta.ShardID {
	if len(list) == maxNamed {
		return list
	}
	return append(list, id)
}

// departures are the stops for which shards refuse changes. Readers need no lock.
type departures struct {
	mu   sync.Mutex
	list atomic.Pointer[[]departure]
}

type departure struct {
	Departure
	until moment
}

// add replaces the earlier departure of the same broker, and reports whether this run of it had none.
func (ds *departures) add(d Departure, until moment) (first bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d.Elect = nil
	list := []departure{{d, until}}
	first = true
	for _, other := range ds.all() {
		if other.Broker.Broker != d.Broker.Broker {
			list = append(list, other)
		} else if other.Boot == d.Boot {
			first = false
		}
	}
	ds.list.Store(&list)
	return first
}

func (ds *departures) all() []departure {
	if list := ds.list.Load(); list != nil {
		return *list
	}
	return nil
}

// refuseDeparting refuses a client's change that could no longer be archived. s.mu is held.
func (s *shard) refuseDeparting(p *replica.Propose) error {
	b := s.b
	for _, d := range b.departures.all() {
		if isClientChange(p.Kind) && b.isDeparting(&d) && d.concerns(s.memberBrokers()) {
			return meta.Errorf(meta.ErrUnavailable, "broker %s is stopping, and shard %s is being archived: try again", d.Broker.Broker, s.id)
		}
	}
	return nil
}

func (b *Broker) isDeparting(d *departure) bool {
	if d.Broker == b.self {
		return true
	}
	return b.moment() < d.until && b.registry.Runs(d.Broker, d.Boot) && b.network.Reaches(d.Broker.Broker)
}

func isClientChange(kind replica.ProposeKind) bool {
	switch kind {
	case replica.ProposeBatch, replica.ProposeNote, replica.ProposeFence, replica.ProposeTrim:
		return true
	}
	return movesPosition(kind)
}

func movesPosition(kind replica.ProposeKind) bool {
	return kind == replica.ProposePosition || kind == replica.ProposeProgress || kind == replica.ProposeTransaction
}
