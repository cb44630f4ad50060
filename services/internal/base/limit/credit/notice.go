package credit

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
)

// A notice has four little-endian fields: u8 the log is full, u64 the sender's clock in microseconds,
// u64 the log's limit in bytes, and u64 [Host.LargestWrite]. Release 0.5.0 leaves out the last one until
// it has seen the upgrade to the baseline. A later release may append fields.

// Full reports whether the host's own log is full, and returns the log's limit.
func (l *Ledger) Full() (full bool, limit int64) {
	free, total, limit := l.host.Space()
	return free < KeptFree(total), limit
}

// KeptFree returns how many bytes of a log must be free for it to take batches from other brokers.
func KeptFree(total int64) int64 { return total / fullShare }

// Announce sends a notice to every broker if the state of the log has changed, or if force is set.
// When it returns, the notice is ahead of the caller's next message, whichever call has sent it.
func (l *Ledger) Announce(force bool) {
	l.announcing.Lock()
	defer l.announcing.Unlock()
	if full, limit := l.Full(); full != l.toldFull || limit != l.toldLimit || force {
		l.toldFull, l.toldLimit = full, limit
		for _, row := range l.host.Brokers() {
			l.send(row.ID, full, limit)
		}
	}
}

// Connected sends a notice to a broker that has just connected, and assumes that the broker has
// free space until it says otherwise.
func (l *Ledger) Connected(id meta.BrokerID) {
	l.setFull(id, false)
	l.announcing.Lock()
	defer l.announcing.Unlock()
	full, limit := l.Full()
	l.send(id, full, limit)
}

// Receive records a notice, whose length the caller has checked. It returns the sender's time,
// and whether the sender has become full or has free space again.
func (l *Ledger) Receive(from meta.BrokerID, notice []byte) (sent meta.Micros, changed bool) {
	l.mu.Lock()
	l.limit[from] = int64(binary.LittleEndian.Uint64(notice[9:]))
	if len(notice) >= 25 {
		l.largest[from] = int64(binary.LittleEndian.Uint64(notice[17:]))
	}
	l.mu.Unlock()
	return meta.Micros(binary.LittleEndian.Uint64(notice[1:])), l.setFull(from, notice[0] != 0)
}

func (l *Ledger) setFull(id meta.BrokerID, full bool) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if was, ok := l.full[id]; ok && was == full {
		return false
	}
	l.full[id] = full
	l.wakeLocked()
	return true
}

func (l *Ledger) send(to meta.BrokerID, full bool, limit int64) {
	notice := make([]byte, 1, 25)
	if full {
		notice[0] = 1
	}
	notice = binary.LittleEndian.AppendUint64(notice, uint64(meta.MicrosOf(l.now())))
	notice = binary.LittleEndian.AppendUint64(notice, uint64(limit))
	notice = binary.LittleEndian.AppendUint64(notice, uint64(l.host.LargestWrite()))
	l.host.SendNotice(to, notice)
}
