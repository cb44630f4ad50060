package feed

import "github.com/varve-io/varve/meta"

// mark says that the copies of a source's records below next, and no others, precede an offset of the feed.
type mark struct {
	next    meta.Offset
	lineage meta.Lineage
	at      meta.Offset
}

// step is what a source must do next.
type step uint8

const (
	stepDone   step = iota // It has caught up, and can be forgotten.
	stepStore              // It must commit its position, and then clear progress.unstored.
	stepVerify             // It must find out whether the feed's new lineage has its copies; see [progress.follow].
	stepCopy               // It must send a part.
	stepReach              // It waits for an answer from the feed.
	stepWait               // It waits for records, or for [progress.checkpoint].
)

// progress is the state of one source of one feed, during one leadership of the source. It does no I/O.
type progress struct {
	Position      // It is safe to store at any time.
	unstored bool // The log may have an earlier position, so nothing may be sent.
	copied   mark // What the feed has committed. Before its first reply, only the floor holds.
	asked    bool // The feed has said what it has of the source's earlier lineages.
}

func progressFrom(p Position, unstored bool) progress {
	return progress{Position: p, unstored: unstored, copied: mark{p.Next, p.Lineage, p.Floor}}
}

// plan returns the next step of a source. Its state was read after its last part was. Idle says that no more
// records are expected soon.
func (p *progress) plan(st *State, feed End, idle bool) step {
	behind, reached := p.copied.next < st.Tail, feed.Lineage != 0 && feed.Lineage >= p.Lineage
	switch {
	case p.Lineage != 0 && p.Lineage < feed.Lineage:
		return stepVerify
	case reached && behind && (p.Floor == closed || p.Lineage == 0):
		p.Lineage, p.Floor = feed.Lineage, min(p.Floor, feed.Tail)
		*p = progressFrom(p.Position, true)
	case idle && p.Floor != closed && p.Next >= st.Tail:
		p.Floor, p.unstored = closed, true
	}
	switch {
	case p.unstored:
		return stepStore
	case !reached && (behind || p.unverified(st.Lineage)):
		return stepReach
	case behind:
		return stepCopy
	case p.Floor != closed:
		return stepWait
	}
	return stepDone
}

// follow moves to a new lineage of the feed that has the archived copies. It may have lost the others.
func (p *progress) follow(feed End) {
	if p.Floor != closed {
		p.Floor = min(p.Floor, feed.Tail)
	}
	p.Lineage = feed.Lineage
	*p = progressFrom(p.Position, true)
}

// part begins the next part.
func (p *progress) part(of Source) Part {
	return Part{Source: of, From: p.copied.next, Next: p.copied.next, FeedLineage: p.Lineage, Floor: p.copied.at}
}

// answered takes the reply to a part, and reports whether the source can go on at once.
func (p *progress) answered(feed End, next meta.Offset) bool {
	switch {
	case feed.Lineage != p.Lineage:
		return feed.Lineage > p.Lineage
	case next != 0:
		p.copied = mark{next, feed.Lineage, feed.Tail}
	case p.copied.at < feed.Start:
		// Copies that the feed has removed may be repeated. The commit keeps a deposed leader from doing that.
		p.Floor, p.copied.at, p.unstored = feed.Start, feed.Start, true
	default:
		return false
	}
	return true
}

// checkpoint moves the position to an earlier value of copied, if the feed is archived up to there.
func (p *progress) checkpoint(m mark, archived End) {
	if m.next > p.Next && m.lineage == p.Lineage && m.lineage == archived.Lineage && m.at <= archived.Tail {
		p.Position, p.unstored = Position{Next: m.next, Lineage: m.lineage, Archived: m.at, Floor: m.at}, true
	}
}
