package sim

// event is something that happens at a virtual time; n keeps the order of those at
// the same one.
type event struct {
	at int64
	n  uint64
	do func()

	host *host // if not nil, the event is dropped unless this host still runs the process
	life int   // with this number
}

func (e *event) before(o *event) bool { return e.at < o.at || e.at == o.at && e.n < o.n }

// events are a binary heap, the next one first.
type events struct {
	heap []event
	n    uint64
}

func (q *events) add(e event) {
	q.n++
	e.n = q.n
	q.heap = append(q.heap, e)
	i := len(q.heap) - 1
	for ; i > 0 && e.before(&q.heap[(i-1)/2]); i = (i - 1) / 2 {
		q.heap[i] = q.heap[(i-1)/2]
	}
	q.heap[i] = e
}

// next takes the next event that is not later than end.
func (q *events) next(end int64) (event, bool) {
	if len(q.heap) == 0 || q.heap[0].at > end {
		return event{}, false
	}
	last := len(q.heap) - 1
	first, moved := q.heap[0], q.heap[last]
	i := 0
	for c := 1; c < last; c = 2*i + 1 {
		if c+1 < last && q.heap[c+1].before(&q.heap[c]) {
			c++
		}
		if !q.heap[c].before(&moved) {
			break
		}
		q.heap[i], i = q.heap[c], c
	}
	q.heap[i] = moved
	q.heap = q.heap[:last]
	return first, true
}
