package sim

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// mishaps are what may go wrong. Each run has its own mixture of them: some never
// happen in it, others often.
var mishaps = [...]func(w *world, h *host){
	func(_ *world, h *host) { h.crash(false) },
	func(w *world, h *host) {
		if !h.periodic || w.expendable(h) {
			h.crash(true)
		}
	},
	func(w *world, _ *host) { w.powerCut() },
	func(w *world, h *host) {
		if w.expendable(h) {
			h.lose()
		}
	},
	func(w *world, h *host) {
		if h.up && h.copy != nil && w.expendable(h) {
			h.rot()
		}
	},
	func(w *world, _ *host) { w.net.partition() },
	func(_ *world, h *host) { h.full = !h.full },
	func(w *world, h *host) { h.skew = w.between(-3600*second, 3600*second) },
	func(_ *world, h *host) {
		if h.up && h.copy != nil {
			h.step(replica.Resign{})
		}
	},
	func(w *world, _ *host) {
		if w.one(4) {
			w.cat.delete()
		}
	},
	func(_ *world, h *host) { // somebody makes a copy of the directory
		d := h.disk
		d.items = slices.Clone(d.items)
		h.saved = &d
	},
	func(w *world, _ *host) { w.away = !w.away },
	func(_ *world, h *host) { h.ambushed = true },
}

// mix draws how often each mishap happens.
func (w *world) mix() {
	for i := range mishaps {
		for range max(0, w.rnd.IntN(8)-3) {
			w.mixture = append(w.mixture, i)
		}
	}
	w.pace = []int64{60 * ms, 250 * ms, 250 * ms, 800 * ms}[w.rnd.IntN(4)]
}

// mishap lets one thing go wrong, again and again until the world is healed.
func (w *world) mishap() {
	if w.healed || len(w.mixture) == 0 {
		return
	}
	if w.now > lull && w.one(2) {
		w.net.partition() // until the faults stop: what comes of it is not undone by other ones
		return
	}
	mishaps[w.mixture[w.rnd.IntN(len(w.mixture))]](w, w.hosts[w.rnd.IntN(len(w.hosts))])
	w.after(w.between(10*ms, w.pace), w.mishap)
}

// powerCut takes all machines at once. Those that answer from the page cache would
// lose what was acknowledged; there the processes die alone.
func (w *world) powerCut() {
	for _, h := range w.hosts {
		h.crash(!h.periodic)
	}
}

// crash ends the process, or the machine with it.
func (h *host) crash(machine bool) {
	w, d := h.w, &h.disk
	keep := d.cached
	if machine {
		keep = d.synced + w.rnd.IntN(d.cached-d.synced+1)
		h.rotate = h.rotate || h.periodic
	}
	torn := 0
	if keep < len(d.items) && len(d.items[keep].records) > 0 && w.one(2) {
		it := &d.items[keep]
		torn = w.rnd.IntN(len(it.records)) // at least one record is gone
		if torn > 0 {
			it.records = it.records[:torn]
			keep++
		}
	}
	w.note("%s crashes, machine %v: keeps %d of %d writes, %d records of the last", h.broker, machine, keep, len(d.items), torn)
	d.items = d.items[:keep:keep]
	d.cached, d.synced = keep, min(d.synced, keep)
	w.report.Crashes++
	h.life++
	h.up, h.starting, h.writing, h.copy = false, false, false, nil
	h.later(w.between(ms, 200*ms), h.start)
}

// lose takes the directory away: a new one begins, or an older copy of it comes back.
func (h *host) lose() {
	h.crash(true)
	h.w.report.Lost++
	// One of the same start would be told by the position that the catalog saw.
	if h.saved != nil && h.saved.starts < h.w.cat.starts[h.saved.storage] {
		h.w.note("%s: an older copy of its directory", h.broker)
		h.disk, h.saved = *h.saved, nil
		h.disk.cached = len(h.disk.items)
		h.rotate = false // the start count tells
		return
	}
	h.w.note("%s: its directory is wiped", h.broker)
	h.disk, h.rotate = disk{storage: h.w.storage()}, false
}

// rot makes the replica's log unreadable. The running process finds that out, or the next start.
func (h *host) rot() {
	d, i := &h.disk, h.copy.shard.Incarnation
	h.w.report.Lost++
	if h.boot%4 < 2 && h.copy.r.Durable().Lineage() != 0 {
		h.w.note("%s discards its log", h.broker)
		h.copy.truth.vouch(h, h.copy, h.copy.last()) // writes under way are still acknowledged
		h.w.copies++
		h.step(replica.Discard{Instance: h.w.copies})
		return
	}
	h.crash(true)
	h.w.note("%s: its log rots", h.broker)
	_, s := h.fold(i)
	if s.Lineage() == 0 {
		return
	}
	s.Break()
	d.synced, d.cached = len(d.items), len(d.items)
	d.checkpoint, d.placed, d.of, d.rotten = s.Encode(), len(d.items), i, len(d.items)
	d.dropped = 0
}

// expendable reports whether this host may lose what it acknowledged: the others
// alone are a majority of whole members then.
func (w *world) expendable(h *host) bool {
	return !slices.ContainsFunc(w.sets(), func(set []meta.Member) bool { return !w.whole(set, h) })
}

// whole reports whether a majority of some members is whole, without the one on a host.
func (w *world) whole(set []meta.Member, without *host) bool {
	n := 0
	for _, m := range set {
		if h := w.host(m.Broker); h != without && h.whole(m) {
			n++
		}
	}
	return n > len(set)/2
}

func (h *host) whole(m meta.Member) bool {
	return h.up && !h.rotate && h.disk.storage == m.Storage && h.disk.synced == len(h.disk.items) &&
		(h.copy == nil || !h.copy.r.Durable().Stranger())
}

func (w *world) host(b meta.BrokerID) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.broker == b })]
}

// start scans the directory, writes again and syncs what nothing vouches for, and
// decides on the storage id, before anybody hears from the process.
func (h *host) start() {
	h.life++
	h.starting = true
	h.later(h.w.between(ms, 20*ms), func() {
		w, d := h.w, &h.disk
		d.synced, d.cached = len(d.items), len(d.items)
		d.starts++
		strange := h.rotate || w.cat.starts[d.storage] >= d.starts
		if strange {
			d.storage = w.storage()
		}
		w.cat.starts[d.storage] = d.starts
		h.boot = meta.BootNonce(w.rnd.Uint64()>>1 + 1)
		clear(h.met)
		h.rotate, h.starting, h.up = false, false, true
		h.dead, h.newest = w.cat.tombstone, w.cat.row.revision // applied before anything opens
		h.copy = h.replay(strange)
		w.note("%s is up as %s, stranger %v", h.broker, h.self(), strange)
		h.tick()
		h.flush()
		h.archive()
		h.poll()
		h.later(w.between(0, 10*ms), h.register)
	})
}

// register tells the catalog and the others who is here now.
func (h *host) register() {
	w, me, boot, life := h.w, h.self(), h.boot, uint64(h.life)
	w.cat.register(h)
	for _, o := range w.hosts {
		if o != h {
			w.after(w.between(ms, 20*ms), func() { o.connected(h, me, boot, life) })
			w.after(w.between(ms, 20*ms), func() {
				if o.up && h.life == int(life) {
					h.connected(o, o.self(), o.boot, uint64(o.life))
				}
			})
		}
	}
}

// connected is the handshake of a new connection: a lower start count is ignored.
func (h *host) connected(to *host, peer meta.Member, boot meta.BootNonce, start uint64) {
	if !h.up || start < h.heard[to.id] || h.w.net.cut[h.id][to.id] || h.w.net.cut[to.id][h.id] {
		return
	}
	h.heard[to.id], h.met[to.id] = start, peer
	if h.copy != nil {
		h.step(replica.Connected{Peer: peer, Boot: boot})
	}
}
