package sim

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// disk is a data directory: the log of all that its broker wrote, and how much of
// it is where.
//
//	items: [ synced: on the platter | cached: in the kernel | in the process ]
//
// A process takes the last part with it, a machine any suffix of the last two; the
// write that is cut may be torn between its records.
type disk struct {
	storage        meta.StorageID
	starts         uint64
	items          []item
	synced, cached int
	checkpoint     []byte // of a copy, when items before placed were folded
	placed         int
	of             meta.Incarnation // the checkpoint's copy
	rotten         int              // entries of items before can't be read

	// The log records what it has dropped apart from the replica's state, and may do so later.
	dropped   meta.LSN // the checkpoint's replica has no entries below
	droppedAt int      // as of this many items
}

type item struct {
	incarnation meta.Incarnation
	owner       *held // whom to tell
	seq         uint64
	sync        bool
	drop        bool     // the copy was forgotten here
	last        meta.LSN // the copy's end as of then, or lower if cut since
	records     []replica.Record
}

// write takes one write of the replica. The log that it stands for changes at once.
func (h *host) write(c *held, wr replica.Write) {
	for i := range wr.Records {
		r := &wr.Records[i]
		if r.Kind == replica.KindTruncate {
			c.truth.cut(h, c, r.LSN)
		}
		c.note(r)
		if r.Kind == replica.KindTruncate || r.Kind == replica.KindBase {
			h.lower(c, r.LSN)
		}
	}
	h.disk.items = append(h.disk.items, item{
		incarnation: c.shard.Incarnation, owner: c, seq: wr.Seq, sync: wr.Sync, last: c.last(), records: slices.Clone(wr.Records),
	})
}

// lower notes that what was written before and lies above last was cut.
func (h *host) lower(c *held, last meta.LSN) {
	c.sure = min(c.sure, last)
	for i := len(h.disk.items) - 1; i >= 0 && h.disk.items[i].owner == c && h.disk.items[i].seq > c.told; i-- {
		h.disk.items[i].last = min(h.disk.items[i].last, last)
	}
}

// kick begins the next group of writes when none is under way.
func (h *host) kick() {
	d, w := &h.disk, h.w
	if h.writing || !h.up || d.cached == len(d.items) {
		return
	}
	h.writing = true
	n := len(d.items)
	h.later(w.between(ms/20, ms/2), func() {
		d.cached = n
		if h.periodic && !slices.ContainsFunc(d.items[d.synced:n], func(i item) bool { return i.sync }) {
			h.written(n)
			return
		}
		stall := w.between(ms/5, 4*ms)
		if !w.healed && w.one(100) {
			stall = w.between(50*ms, 500*ms)
		}
		h.later(stall, func() {
			if !w.healed && w.one(2000) && (!h.periodic || w.expendable(h)) {
				h.poison()
				return
			}
			d.synced = n
			h.written(n)
		})
	})
}

// written tells the replica how far its writes are durable by the broker's mode.
func (h *host) written(n int) {
	h.writing = false
	c := h.copy
	for i := n - 1; c != nil && i >= 0; i-- {
		if it := &h.disk.items[i]; it.owner == c {
			if it.seq > c.told {
				c.told = it.seq
				c.truth.vouch(h, c, it.last)
				h.release()
				h.step(replica.Written{Seq: it.seq})
			}
			break
		}
	}
	h.kick()
}

// flush is the periodic mode's own sync, and the moment for a checkpoint.
func (h *host) flush() {
	d := &h.disk
	if !h.writing {
		d.synced = d.cached
	}
	if c := h.copy; c != nil && h.w.one(4) && d.synced == len(d.items) {
		d.checkpoint, d.placed, d.of = c.r.Durable().Encode(), len(d.items), c.shard.Incarnation
	}
	if c := h.copy; c != nil && c.shard.Incarnation == d.of && d.synced == len(d.items) {
		d.dropped, d.droppedAt = c.r.Durable().View().Droppable, len(d.items)
	}
	h.later(h.w.between(20*ms, 60*ms), h.flush)
}

// poison is a failed sync: the kernel believes its pages to be clean, the process
// acknowledges nothing more and ends.
func (h *host) poison() {
	h.w.note("%s: sync failed", h.broker)
	if h.copy != nil {
		h.copy.status.Role = replica.Poisoned
		h.step(replica.Failed{})
	}
	h.rotate = h.rotate || h.periodic
	h.crash(false)
}

// replay makes the copy of the newest creation that no tombstone covers from what
// the disk holds, or nil.
func (h *host) replay(estrange bool) *held {
	newest := meta.Incarnation(0)
	for i := range h.disk.items {
		newest = max(newest, h.disk.items[i].incarnation)
	}
	if newest <= h.dead {
		return nil
	}
	log, s := h.fold(newest)
	if estrange {
		if s.Promise() == 0 && s.Last() == 0 {
			return nil // an empty copy has nothing to be a stranger for
		}
		s.Estrange()
	}
	s.CommitDropped(log.floor)
	c := h.open(shardOf(newest), s)
	c.base, c.log, c.floor = log.base, log.log, log.floor
	c.truth.commit(h, c)
	c.truth.vouch(h, c, c.last())
	return c
}

// fold applies the records of one creation, from the checkpoint on if there is one.
func (h *host) fold(i meta.Incarnation) (log held, s *replica.Durable) {
	d, from := &h.disk, 0
	s = replica.NewDurable()
	if d.checkpoint != nil && d.of == i {
		var err error
		if s, err = replica.DecodeDurable(d.checkpoint); err != nil {
			h.w.violation("%s: its checkpoint: %v", h.broker, err)
		}
		from = d.placed
	}
	if d.of == i {
		log.floor = d.dropped
	}
	for n := range d.items {
		if d.items[n].incarnation != i {
			continue
		}
		if d.items[n].drop {
			log.base, log.log = 0, nil
			if n >= from {
				s = replica.NewDurable()
			}
			if n >= d.droppedAt {
				log.floor = 0
			}
		}
		for j := range d.items[n].records {
			r := &d.items[n].records[j]
			if floor := log.floor; n >= d.rotten {
				if log.note(r); n < d.droppedAt {
					log.floor = floor
				}
			}
			if n < from {
				continue
			}
			if err := s.Apply(r); err != nil {
				h.w.violation("%s: replay: %v", h.broker, err)
			}
		}
	}
	return log, s
}

// note keeps what the log holds.
func (c *held) note(r *replica.Record) {
	switch r.Kind {
	case replica.KindEntry:
		c.log = append(c.log, r.Entry)
	case replica.KindTruncate:
		c.log = slices.Clone(c.log[:r.LSN-c.base])
	case replica.KindBase:
		c.base, c.log, c.seen, c.floor = r.LSN, nil, r.LSN, 0
	}
}
