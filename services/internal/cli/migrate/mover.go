package migrate

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/cli/migrate/convert"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

const (
	// DefaultParallel is the default of [Options.Parallel].
	DefaultParallel = 8
	// defaultSegmentBytes keeps the memory for DefaultParallel ranges low, in the command and in a broker.
	defaultSegmentBytes = 8 << 20
	// callTimeout bounds a call to Varve, with the retries of the SDK.
	callTimeout = 2 * time.Minute
	// stallAfter is how long a write to Varve may take, while no other succeeds, before the mover warns.
	stallAfter = 15 * time.Second
)

// Source is a Kafka cluster. [source.Cluster] describes the methods.
type Source interface {
	Survey(ctx context.Context, selected func(topic string) bool) (source.Survey, error)
	Configs(ctx context.Context, topics []string) map[string]source.Configs
	Fetch(ctx context.Context, t *source.Topic, p *source.Partition, offset int64, maxBytes int) (source.Fetched, error)
	EpochEnd(ctx context.Context, t *source.Topic, p *source.Partition, epoch int32) (int64, error)
	Groups(ctx context.Context) ([]source.Group, error)
	ACLs(ctx context.Context) (kadm.DescribedACLs, error)
}

// Options configure a [Mover]. Source, Target and Namespace are required.
type Options struct {
	Source    Source
	Target    *sdk.Client
	Namespace string
	Topics    Selection

	Parallel     int // How many partitions are copied at once.
	SegmentBytes int // The size at which a range is cut.
	// Warn, unless it is nil, gets what an operator should know, and no result says.
	Warn func(text string)
}

// Selection names topics by patterns, in which "*" matches any characters.
type Selection struct {
	Include []string // If it is empty, all topics are included.
	Exclude []string
}

// Validate fails for a malformed pattern.
func (s Selection) Validate() error {
	for _, pattern := range slices.Concat(s.Include, s.Exclude) {
		if pattern == "" || strings.ContainsAny(pattern, `/\[]?^$()|+ `) {
			return fmt.Errorf(`%q is not a pattern for topics: use a name, in which "*" stands for any characters`, pattern)
		}
	}
	return nil
}

// Has reports whether a topic is selected.
func (s Selection) Has(topic string) bool {
	return (len(s.Include) == 0 || matchesAny(s.Include, topic)) && !matchesAny(s.Exclude, topic)
}

func matchesAny(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matched, _ := path.Match(pattern, topic) // Validate has checked the pattern.
		return matched
	})
}

// requireMatches fails if a pattern matches none of the names, which is probably a mistake.
func (s Selection) requireMatches(names []string) error {
	const hint = "Kafka lists only the topics that the client may describe"
	for _, pattern := range s.Include {
		if !slices.ContainsFunc(names, func(name string) bool { return matchesAny([]string{pattern}, name) }) {
			return fmt.Errorf("no topic of the source matches %q; %s", pattern, hint)
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("the source has no topic to copy; %s", hint)
	}
	return nil
}

// Mover moves the selected topics.
type Mover struct {
	opts      Options
	target    sdk.Migration
	converter *convert.Converter
	topics    map[string]*topic // Those of the last survey.
	leftOut   map[string]bool   // The selected topics whose streams were deleted.

	records, bytes, offsets atomic.Int64
	stalled                 atomic.Int64 // The number of writes that have stalled, and still wait.
}

// New returns a mover. It makes no request.
func New(o Options) *Mover {
	o.Parallel = cmp.Or(o.Parallel, DefaultParallel)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, defaultSegmentBytes)
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	return &Mover{opts: o, target: o.Target.Migration(), converter: convert.New(), topics: map[string]*topic{}, leftOut: map[string]bool{}}
}

// Totals is what a mover has stored so far.
type Totals struct {
	Records, Bytes int64
	Offsets        int64 // It includes the gaps.
}

// Totals is safe to call during any other method.
func (m *Mover) Totals() Totals {
	return Totals{Records: m.records.Load(), Bytes: m.bytes.Load(), Offsets: m.offsets.Load()}
}

func (m *Mover) streamOf(topic string) string { return m.opts.Namespace + "/" + topic }

func (m *Mover) warnf(format string, args ...any) { m.opts.Warn(fmt.Sprintf(format, args...)) }

// call makes one call to Varve.
func call[Q, A any](ctx context.Context, method func(context.Context, Q) (A, error), request Q) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return method(ctx, request)
}

// write is call for a request that needs Varve's bucket. A broker waits for that, so the mover says why nothing happens.
func write[Q, A any](ctx context.Context, m *Mover, method func(context.Context, Q) (A, error), request Q) (A, error) {
	before, stalled := m.Totals(), make(chan bool, 1)
	timer := time.AfterFunc(stallAfter, func() {
		idle := m.Totals() == before
		if idle && m.stalled.Add(1) == 1 {
			m.warnf("Varve has stored nothing for %v, so its bucket may be slow or unavailable; see the brokers' logs; still waiting", stallAfter)
		}
		stalled <- idle
	})
	defer func() {
		if !timer.Stop() && <-stalled {
			m.stalled.Add(-1)
		}
	}()
	return call(ctx, method, request)
}
