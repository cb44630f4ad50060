package health

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/broker"
)

const (
	// logWarning is the used ratio from which a log is reported. The alert VarveLogAlmostFull has the same.
	logWarning = 0.75
	// maxForecast keeps a forecast within the range of a duration.
	maxForecast = 365 * 24 * time.Hour
)

// LogForecast says how long a broker's log would take appends if the bucket failed now. It is zero while
// nothing is being appended.
type LogForecast struct {
	Broker         meta.BrokerID
	TimeToFull     time.Duration
	BytesPerSecond int64
}

func forecast(id meta.BrokerID, c broker.LogCondition) LogForecast {
	f := LogForecast{Broker: id, BytesPerSecond: c.Rate}
	if c.Full || c.Exhausted {
		return f
	}
	if c.Rate == 0 {
		return LogForecast{}
	}
	seconds := min(float64(c.Left)/float64(c.Rate), maxForecast.Seconds())
	f.TimeToFull = time.Duration(seconds * float64(time.Second))
	return f
}

// sooner returns the forecast of the log that is full first.
func sooner(a, b LogForecast) LogForecast {
	if a.Broker == "" {
		return b
	}
	if b.Broker != "" && b.TimeToFull < a.TimeToFull {
		return b
	}
	return a
}

// logFault says why a log takes no appends at all, or returns "".
func logFault(c broker.LogCondition) string {
	switch {
	case c.Stalled:
		return "the broker's disk is stalled"
	case c.Exhausted:
		return logIsFull
	}
	return ""
}

const logIsFull = "the broker's write-ahead log is full"

// logProblem returns the most severe problem of this broker's log, if it has one.
func (m *Monitor) logProblem() (problem.Problem, bool) {
	const advice = "check the bucket and the disk, or raise --wal-budget"
	switch c := m.opts.Broker.LogCondition(); {
	case c.Stalled:
		return problem.New(problem.LogStalled, "writes to the write-ahead log do not finish: check the disk"), true
	case c.Full || c.Exhausted:
		return problem.New(problem.LogFull, "the write-ahead log is full, so appends that need it wait: %s", advice), true
	case m.opts.Broker.Condition().LogFull:
		return problem.New(problem.LogAlmostFull, "the write-ahead log is almost full, so producers are slowed down: %s", advice), true
	case c.UsedRatio() >= logWarning:
		return problem.New(problem.LogFilling, "the write-ahead log is %.0f%% full, and appends stop at 100%%: %s", 100*c.UsedRatio(), advice), true
	}
	return problem.Problem{}, false
}
