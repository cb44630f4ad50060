package fsynctrace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	producers = 4   // each on a stream of its own
	records   = 500 // of each producer
)

// Run traces one broker of the binary varve with `--fsync mode`, which takes a few
// seconds. It leaves data, log and trace in dir, an absolute path of an empty directory.
// An error means that nothing could be judged; early answers are in the result.
func Run(ctx context.Context, varve, mode, dir string) (Result, error) {
	strace, missing := apt.Find("strace")
	address, noPort := loopback.Hold()
	dir, err := filepath.EvalSymlinks(dir) // as the trace will name it
	if err := errors.Join(missing, noPort, err); err != nil {
		return Result{}, err
	}
	trace, data := filepath.Join(dir, "trace"), filepath.Join(dir, "data")
	broker := cluster.Single(varve, address, filepath.Join(dir, "log"), "--data", data, "--runtime-dir", filepath.Join(dir, "run"),
		"--objects", "dir://"+filepath.Join(dir, "objects"), "--wal-budget", "64MiB", "--fsync", mode)
	broker.Wrap(strace,
		"--daemonize", // the broker is our child, and strace ends with it
		"--follow-forks", "--decode-fds=path", "--string-limit=65536", "--signal=none", "--output="+trace,
		"--trace=pwrite64,pwritev,pwritev2,fsync,fdatasync", "--inject=fsync,fdatasync:delay_enter=10ms",
	)
	if err := broker.Up(ctx); err != nil {
		return Result{}, err
	}
	defer broker.Kill()
	a := &answers{trace: trace, at: map[string]int64{}}
	if err := a.collect(ctx, address); err != nil {
		return Result{}, fmt.Errorf("append under strace: %w", err)
	}
	if err := broker.Stop(); err != nil {
		return Result{}, err
	}
	text, err := os.ReadFile(trace)
	return judge(string(text), data, a.at), err
}

// answers notes how long the trace is as each acknowledgement arrives.
type answers struct {
	trace string

	mu  sync.Mutex
	at  map[string]int64
	err error
}

func (a *answers) collect(ctx context.Context, address string) error {
	client, err := sdk.Dial(address)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := client.CreateNamespace(ctx, "traced", nil, ""); err != nil {
		return err
	}
	var group errgroup.Group
	for i := range producers {
		group.Go(func() error {
			stream := fmt.Sprint("traced/stream-", i)
			if _, err := client.CreateStream(ctx, stream); err != nil {
				return err
			}
			p := client.Producer(stream)
			return errors.Join(a.produce(ctx, p, i), p.Close(ctx))
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return a.err
}

// produce sends at a pace that has records arrive before, during and after fsyncs. The
// first producer goes on synchronously, for which a broker may have another path.
func (a *answers) produce(ctx context.Context, p *sdk.Producer, number int) error {
	for n := range records {
		value := label(number*records + n)
		record := sdk.Record{Value: []byte(value)}
		if number == 0 && n >= records-50 {
			_, err := p.Append(ctx, record)
			a.note(value, err)
			continue
		}
		if err := p.AppendAsync(ctx, record, func(_ sdk.Position, err error) { a.note(value, err) }); err != nil {
			return err
		}
		time.Sleep(2 * time.Millisecond)
	}
	return nil
}

func (a *answers) note(value string, failure error) {
	info, err := os.Stat(a.trace)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := errors.Join(failure, err); err != nil {
		a.err = err
		return
	}
	a.at[value] = info.Size()
}
