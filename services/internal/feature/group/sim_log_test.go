package group

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// simLog is one shard of the log. It keeps trimmed records, because a restore may bring them back.
type simLog struct {
	lineage meta.Lineage
	start   meta.Offset
	values  [][]byte
	starts  []meta.Offset // The start offset when each record was appended.
}

func (l *simLog) tail() meta.Offset { return meta.Offset(len(l.values)) }

// logView is the log as one broker sees it.
type logView struct {
	w      *world
	broker int
}

func (v logView) refusal() error {
	if v.w.leader != v.broker {
		return &meta.NotLeader{}
	}
	if v.w.chance(100) {
		return meta.ErrUnavailable
	}
	return nil
}

func (v logView) Ends(context.Context, uint32, bool) (Ends, error) {
	l := &v.w.log
	ends, err := Ends{l.lineage, l.start, l.tail()}, v.refusal()
	v.w.pause()
	return ends, err
}

func (v logView) Read(_ context.Context, _ uint32, ends Ends, each func([]byte) error) error {
	l := &v.w.log
	if ends.Lineage != l.lineage || ends.Start < l.start {
		return meta.ErrUnavailable
	}
	for _, value := range l.values[ends.Start:ends.Tail] {
		if err := each(value); err != nil {
			return err
		}
	}
	return nil
}

func (v logView) Append(_ context.Context, _ uint32, at meta.Offset, values [][]byte) (meta.Lineage, error) {
	w, l := v.w, &v.w.log
	w.pause()
	if err := v.refusal(); err != nil {
		return 0, err
	}
	lineage := l.lineage
	store := func() error {
		if at != l.tail() || lineage != l.lineage {
			return &meta.ConditionFailed{Expected: at, Actual: l.tail()}
		}
		for _, value := range values {
			l.values, l.starts = append(l.values, value), append(l.starts, l.start)
			w.stored(value)
		}
		return nil
	}
	if w.chance(25) { // The append is stored later or never, and the broker does not learn which.
		w.send(func() { _ = store() })
		return 0, meta.ErrUnknown
	}
	return lineage, store()
}

func (v logView) Trim(_ context.Context, _ uint32, before meta.Offset) error {
	if err := v.refusal(); err != nil {
		return err
	}
	l := &v.w.log
	l.start = min(max(l.start, before), l.tail())
	v.w.checkLog()
	return nil
}

// restore takes the log back to an earlier record, in a new lineage. Half of the time that is the
// lineage of an abandon.
func (w *world) restore() {
	l := &w.log
	if keep := len(l.values) - w.rng.IntN(min(len(l.values), 20)+1); keep < len(l.values) {
		l.start, l.values, l.starts = l.starts[keep], slices.Clip(l.values[:keep]), slices.Clip(l.starts[:keep])
	}
	abandoned := w.rng.IntN(2) == 0
	for _, m := range w.members {
		m.protected = abandoned && l.newest(m.group).member(m.id) != nil && m.lineage == l.lineage
	}
	if l.lineage++; !abandoned {
		l.lineage = meta.NewLineage(l.lineage.Generation()+1, 0)
	}
	clear(w.versions)
}

// newest returns the last version of a group that was stored in the current lineage, or nil.
func (l *simLog) newest(name Name) (g *Group) {
	for _, value := range l.values[l.start:] {
		if r, _ := decodeRecord(value); r.Group != nil && r.Group.Name == name && r.Lineage == l.lineage { // stored has reported any error.
			g = r.Group
		}
	}
	return g
}
