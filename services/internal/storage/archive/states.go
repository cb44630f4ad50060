package archive

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

// The log always holds the last mark of every shard, and with it the state of the shard's producers and
// groups. Namespaces share a part of the log for these states.

// stateSizes adds up states. A namespace is one key, because finding its account takes a hash.
type stateSizes map[meta.StreamName]int64

func (s stateSizes) add(stream meta.StreamName, bytes int) {
	if !stream.Internal() {
		stream.Name = ""
	}
	s[stream] += int64(bytes)
}

// pool returns the sizes by [meta.StreamName.Account], and whether they fill their part of a log.
func (s stateSizes) pool(capacity int64) (_ *share.Pool, full bool) {
	p, total := &share.Pool{Limit: capacity / stateShare}, int64(0)
	for name, bytes := range s {
		p.Add(name.Account(), bytes)
		total += bytes
	}
	return p, p.Limit > 0 && total >= p.Limit
}

// StatesCrowded reports whether a stream's namespace must be refused new producers and groups.
func (a *Archiver) StatesCrowded(stream meta.StreamName) bool {
	p := a.shared.crowded.Load()
	return p != nil && !p.Admits(stream.Account(), 1)
}

// StateUsage returns what the states of a namespace hold of the log. It looks at every shard.
func (a *Archiver) StateUsage(namespace string) share.Usage {
	p, _ := a.stateSizes().pool(a.gate.capacity.Load())
	return p.Usage(meta.StreamName{Namespace: namespace}.Account())
}

func (a *Archiver) stateSizes() stateSizes {
	sizes := stateSizes{}
	for _, tail := range a.opts.Log.Tails() {
		if t := a.opts.Host.Tracker(tail.ID); t != nil {
			sizes.add(tail.ID.Stream, t.shard.Status().StateBytes)
		}
	}
	return sizes
}
