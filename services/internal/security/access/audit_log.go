package access

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
)

// Any client can cause failed logins, and any holder of a token refusals of changes and of other calls.
// Each of the three kinds has this budget of lines.
const auditBurst, auditPerSecond = 1000, 10

// auditLog writes audit lines, whatever the level of the server's log.
type auditLog struct {
	out, server                      slog.Handler // out may be nil.
	logins, refusals, refusedChanges *auditLimit
	lines                            *prometheus.CounterVec
}

type auditLimit struct {
	budget     *rate.Limiter
	suppressed atomic.Int64 // Since the last line.
}

func newAuditLog(o Options) auditLog {
	limit := func() *auditLimit { return &auditLimit{budget: rate.NewLimiter(auditPerSecond, auditBurst)} }
	l := auditLog{out: o.Audit, server: o.Logger.Handler(), logins: limit(), refusals: limit(), refusedChanges: limit()}
	l.lines = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_audit_lines_total",
		Help: "Audit lines, by result: written, suppressed among too many refusals, or diverted to the server's log because --audit-log failed.",
	}, []string{"result"})
	for _, result := range []string{"written", "suppressed", "diverted"} {
		l.lines.WithLabelValues(result)
	}
	return l
}

// write logs one line, within a limit unless that is nil.
func (l *auditLog) write(ctx context.Context, limit *auditLimit, attrs []slog.Attr) {
	if limit != nil && !limit.budget.Allow() {
		limit.suppressed.Add(1)
		l.lines.WithLabelValues("suppressed").Inc()
		return
	}
	line, result := slog.NewRecord(time.Now(), slog.LevelInfo, "audit", 0), "written"
	line.AddAttrs(attrs...)
	if limit != nil && limit.suppressed.Load() > 0 {
		line.Add("suppressed", limit.suppressed.Swap(0))
	}
	if l.out == nil {
		_ = l.server.Handle(ctx, line) // There is nowhere else to report a failure.
	} else if err := l.out.Handle(ctx, line); err != nil {
		line.Level, result = slog.LevelError, "diverted"
		line.Add("audit_log_error", err)
		_ = l.server.Handle(ctx, line)
	}
	l.lines.WithLabelValues(result).Inc()
}

// AuditFile is the path of a file that is opened for each write, so that it can be rotated by renaming.
type AuditFile string

// Write implements [io.Writer].
func (path AuditFile) Write(line []byte) (int, error) {
	f, err := os.OpenFile(string(path), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	n, err := f.Write(line)
	return n, errors.Join(err, f.Close())
}
