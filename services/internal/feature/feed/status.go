package feed

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// missedShown is how long a broker reports records that a feed has missed.
const missedShown = time.Hour

// Lag is what a feed has yet to copy.
type Lag struct {
	Sources, Records uint64
	Age              time.Duration // Of the oldest record.
	Error            string        // One reason why copying fails.
	Incomplete       bool          // Not all sources are counted.
}

// Add adds the lag of other sources.
func (l *Lag) Add(o Lag) {
	*l = Lag{l.Sources + o.Sources, l.Records + o.Records, max(l.Age, o.Age), cmp.Or(l.Error, o.Error), l.Incomplete || o.Incomplete}
}

func (l *Lag) addSource(next, tail meta.Offset, age meta.Micros) {
	l.Add(Lag{Sources: 1, Records: uint64(tail - min(next, tail)), Age: time.Duration(age) * time.Microsecond})
}

func (l *Lag) addNotes(notes []catalog.FeedBacklog, now meta.Micros) {
	l.Incomplete = l.Incomplete || len(notes) == backlogPage
	for _, note := range notes {
		if note.Source == (meta.ShardID{}) {
			l.Incomplete = true
		} else {
			l.addSource(note.Next, note.Tail, now-note.Oldest)
		}
	}
}

// Lag returns the lag of the sources of which this broker has replicas. The shard may be any of the feed. It reads the
// feeds first, so a caller can rely on the broker to know their patterns afterwards.
func (s *Service) Lag(ctx context.Context, id meta.ShardID) (Lag, error) {
	if err := s.Refresh(ctx); err != nil {
		return Lag{}, err
	}
	f, err := s.findFresh(ctx, id)
	if err != nil {
		return Lag{}, err
	}
	lag := f.lag()
	for replica := range s.broker.Held(id.Stream.Namespace) {
		if f.matches(replica.ID.Stream) {
			lag.Add(f.hiddenLag(replica))
		}
	}
	return lag, nil
}

// hiddenLag returns the lag of a source that no route knows of, because its records cannot be read yet.
func (f *feed) hiddenLag(r Replica) Lag {
	if r.Waiting > 0 {
		return Lag{Sources: 1, Records: r.Waiting, Error: fmt.Sprintf("source %s has records behind an open transaction: see `varve transaction list`", r.ID.Stream)}
	}
	if !r.Unled {
		return Lag{}
	}
	st, _ := r.Shard.State(f.routeOf(r.ID.Stream).position) // The error only says that it does not lead.
	if p, found := st.position(); !f.owed(r.ID, &st) || found && p.Next >= st.Tail {
		return Lag{}
	}
	return UnledLag(r.ID)
}

// UnledLag is the lag of a source that may have uncopied records, and has no leader that could count them.
func UnledLag(id meta.ShardID) Lag {
	return Lag{Incomplete: true, Error: fmt.Sprintf("shard %d of source %s has no leader: see `varve cluster status`", id.Shard, id.Stream)}
}

// HibernatingLag returns the lag of a feed's hibernating sources.
func (s *Service) HibernatingLag(ctx context.Context, feed *catalog.StreamRow) (lag Lag, _ error) {
	pages, err := s.readBacklog(ctx, feed)
	for _, page := range pages {
		lag.addNotes(page, s.broker.Now())
	}
	return lag, err
}

func (f *feed) lag() (lag Lag) {
	for i := range f.routes {
		lag.Add(f.routes[i].lag(f.broker.Now()))
	}
	return lag
}

func (r *route) lag(now meta.Micros) (lag Lag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var err error
	for _, src := range r.sources {
		switch {
		case src.deleted:
			lag.addSource(0, 0, now-src.oldest)
		case !src.loaded:
			lag.addSource(src.first, src.tail, now-src.oldest)
		case src.copied.next < src.tail:
			lag.addSource(src.copied.next, src.tail, now-src.oldest)
		default:
			continue
		}
		if err = cmp.Or(err, r.err); err == nil && src.err != nil {
			err = fmt.Errorf("source %s: %w", src.id.Stream, src.err)
		}
	}
	if r.hibernating.Load() != nil {
		err = cmp.Or(err, r.backlogErr)
	}
	if err != nil {
		lag.Error = err.Error()
	}
	return lag
}

// Report is one broker's part of the state of a feed.
type Report struct {
	Feed   meta.StreamName
	Lag    Lag    // On the first broker, it includes the hibernating sources.
	Missed Missed // What the broker has counted since it last had none for an hour.
}

// Reports returns a report for each feed. It needs no other broker and no catalog.
func (s *Service) Reports() (reports []Report) {
	for f := range s.all() {
		r := Report{Feed: f.row.Name, Lag: f.lag(), Missed: f.recent(f.missed.Load())}
		if lag := f.hibernating.Load(); lag != nil {
			r.Lag.Add(*lag)
		}
		reports = append(reports, r)
	}
	return reports
}

func (s *Service) all() iter.Seq[*feed] {
	return func(yield func(*feed) bool) {
		for _, feeds := range *s.feeds.Load() {
			for _, f := range feeds {
				if !yield(f) {
					return
				}
			}
		}
	}
}

func (f *feed) recent(m *Missed) Missed {
	if m == nil || f.broker.Now()-m.Last > meta.Micros(missedShown.Microseconds()) {
		return Missed{}
	}
	return *m
}

// noteMissed shows records that a shard of the feed has counted.
func (f *feed) noteMissed(m Missed) {
	f.metrics.deleted.Add(float64(m.Deleted))
	f.metrics.removed.Add(float64(m.Removed))
	for {
		before := f.missed.Load()
		sum := f.recent(before)
		first := sum == Missed{}
		if sum.Add(m); !f.missed.CompareAndSwap(before, &sum) {
			continue
		} else if first {
			f.log.Warn("records left their source before a feed had copied them", "feed", f.row.Name.String(), "source", m.Source, "records", m.Deleted+m.Removed)
		}
		return
	}
}

type metrics struct {
	copied, failures, deleted, removed prometheus.Counter
	age, records                       *prometheus.Desc
}

func newMetrics() *metrics {
	counter := func(name, help string, labels prometheus.Labels) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_feed_" + name, Help: help, ConstLabels: labels})
	}
	missed := func(cause string) prometheus.Counter {
		return counter("missed_records_total", "Records that left their sources before a feed had copied them.", prometheus.Labels{"cause": cause})
	}
	return &metrics{
		copied:   counter("copied_records_total", "Copies appended to the feed shards that this broker leads.", nil),
		failures: counter("failures_total", "Steps of copying to a feed that failed and are retried.", nil),
		deleted:  missed("deleted"), removed: missed("removed"),
		age:     prometheus.NewDesc("varve_feed_lag_seconds", "Age of the oldest record that this broker has yet to copy to a feed.", []string{"stream"}, nil),
		records: prometheus.NewDesc("varve_feed_lag_records", "Records that this broker has yet to copy to a feed.", []string{"stream"}, nil),
	}
}

func (m *metrics) counters() []prometheus.Counter {
	return []prometheus.Counter{m.copied, m.failures, m.deleted, m.removed}
}

// Describe implements [prometheus.Collector].
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	for _, c := range s.metrics.counters() {
		c.Describe(out)
	}
	out <- s.metrics.age
	out <- s.metrics.records
}

// Collect implements [prometheus.Collector].
func (s *Service) Collect(out chan<- prometheus.Metric) {
	for _, c := range s.metrics.counters() {
		c.Collect(out)
	}
	for _, r := range s.Reports() {
		out <- prometheus.MustNewConstMetric(s.metrics.age, prometheus.GaugeValue, r.Lag.Age.Seconds(), r.Feed.String())
		out <- prometheus.MustNewConstMetric(s.metrics.records, prometheus.GaugeValue, float64(r.Lag.Records), r.Feed.String())
	}
}
