package node

import (
	"cmp"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/protocol/connect"
)

const (
	// fixedDescriptors is how many descriptors an idle broker of a cluster needs besides its log files.
	fixedDescriptors = 48
	// minClientConns are allowed however low the limit on open files is.
	minClientConns = 8
	// adminConns is the limit of --admin-listen.
	adminConns = 16
)

// clientConns returns how many client connections a server allows with a given limit on open
// files. It reserves a descriptor for every log file, fixedDescriptors, and a quarter of the
// limit for the bucket, the cache, the catalog and other brokers.
func clientConns(cfg *run.Config, openFiles int) int {
	fileSize := cmp.Or(cfg.WALFileSize, min(cfg.WALBudget/16, 64<<20))
	left := openFiles - int(cfg.WALBudget/max(fileSize, 1)) - fixedDescriptors - openFiles/4
	if cfg.Kafka.Listen != "" {
		left /= 2 // The Kafka listener allows as many again.
	}
	return max(left-connect.SpareConns(left), minClientConns)
}

// clientLimit returns the current limit on client connections. It follows the limit on open
// files, which an operator may change while the server runs, within a second.
func clientLimit(cfg *run.Config, logger *slog.Logger) func() int {
	var limit, readAt atomic.Int64
	began := time.Now()
	read := func() {
		var files unix.Rlimit
		if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
			files.Cur = math.MaxInt32
		}
		conns := clientConns(cfg, int(min(files.Cur, math.MaxInt32)))
		if limit.Swap(int64(conns)) != int64(conns) && conns < 256 {
			logger.Warn("the limit on open files allows few client connections: raise it (ulimit -n)", "open_files", files.Cur, "client_connections", conns)
		}
	}
	read()
	return func() int {
		if second := int64(time.Since(began) / time.Second); readAt.Swap(second) != second {
			read()
		}
		return int(limit.Load())
	}
}
