package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Options say how a peer's servers are run.
type Options struct {
	Dir   string // absolute; made by the start, and removed with the servers
	Nodes int    // at least 1; each has a copy of every stream
	// Fsync asks for an fsync before each acknowledgement, on a quorum of the nodes.
	Fsync bool
}

// Servers are the processes of a peer: all of a [driver.System] but Connect. Once they are
// added it is safe for concurrent use.
type Servers struct {
	Options
	Description driver.Description

	all []*process
}

type process struct {
	name    string
	options server.Options
	running atomic.Pointer[server.Process]
}

// Path is the place of a server's file. Its data belongs under "data".
func (s *Servers) Path(name, file string) string { return filepath.Join(s.Dir, name, file) }

// Add makes a server's directory and writes its files, by name, without starting it. Nodes
// are added first, in order.
func (s *Servers) Add(name string, o server.Options, files map[string]string) error {
	o.Log, o.Ready = s.Path(name, "log"), 5*time.Minute
	s.all = append(s.all, &process{name: name, options: o})
	err := os.MkdirAll(s.Path(name, "data"), 0o700)
	for file, text := range files {
		err = errors.Join(err, os.WriteFile(s.Path(name, file), []byte(text), 0o600))
	}
	return err
}

// Start starts all servers that are down, together, as one may not answer without the
// others, and waits until they answer.
func (s *Servers) Start(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for i, p := range s.all {
		if p.running.Load() == nil {
			group.Go(func() error { return s.Restart(ctx, i) })
		}
	}
	return group.Wait()
}

// Describe implements [driver.Target].
func (s *Servers) Describe() driver.Description { return s.Description }

// Processes implements [driver.System].
func (s *Servers) Processes() []driver.Process {
	all := make([]driver.Process, len(s.all))
	for i, p := range s.all {
		all[i] = driver.Process{Name: p.name, Dir: s.Path(p.name, "data")}
		if running := p.running.Load(); running != nil {
			all[i].PID = running.PID()
		}
	}
	return all
}

// Kill implements [driver.System].
func (s *Servers) Kill(node int) error {
	if running := s.all[node].running.Swap(nil); running != nil {
		running.Kill()
	}
	return nil
}

// Restart implements [driver.System].
func (s *Servers) Restart(ctx context.Context, node int) error {
	p := s.all[node]
	running, err := server.Start(ctx, p.options)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	p.running.Store(running)
	return nil
}

// Close implements [driver.System].
func (s *Servers) Close() (err error) {
	for i := range s.all {
		err = errors.Join(err, s.Kill(i))
	}
	return errors.Join(err, os.RemoveAll(s.Dir))
}

// Addresses returns n free ports of 127.0.0.1, as HOST:PORT, that stay this process's.
func Addresses(n int) (all []string, err error) {
	all = make([]string, n)
	for i := range all {
		if all[i], err = loopback.Hold(); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Listens reports whether an address accepts a connection.
func Listens(ctx context.Context, address string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return err == nil && conn.Close() == nil
}
