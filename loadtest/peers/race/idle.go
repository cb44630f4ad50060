package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

// idleMemory is what new nodes without streams hold; for Varve, less a bare etcd for each.
func (r *race) idleMemory(ctx context.Context, e entry, system driver.System) (figures, error) {
	all, err := r.settled(ctx, system.Processes()[:e.nodes]...)
	if err != nil || e.entrant != varve {
		return figures{memory: all}, err
	}
	etcd, err := r.bareEtcd(ctx)
	if err != nil {
		return nil, fmt.Errorf("a bare etcd: %w", err)
	}
	r.say("%s in all, a bare etcd %s", memory.spell(all), memory.spell(etcd))
	return figures{memory: all - float64(e.nodes)*etcd}, nil
}

// settled is the resident bytes of processes that were left alone for a while.
func (r *race) settled(ctx context.Context, processes ...driver.Process) (sum float64, err error) {
	if err := cluster.Sleep(ctx, r.duration/3); err != nil {
		return 0, err
	}
	for _, p := range processes {
		bytes, err := usage.Resident(p.PID)
		if err != nil {
			return 0, err
		}
		sum += float64(bytes)
	}
	return sum, nil
}

func (r *race) bareEtcd(ctx context.Context) (_ float64, err error) {
	binary, err := server.BuildStatic(ctx, "./infra/testkit/bareetcd", filepath.Dir(r.home))
	if err != nil {
		return 0, err
	}
	data := r.path("etcd")
	etcd := exec.CommandContext(ctx, binary, data)
	etcd.Stderr = os.Stderr
	in, noIn := etcd.StdinPipe()
	out, noOut := etcd.StdoutPipe()
	if err := errors.Join(noIn, noOut); err != nil {
		return 0, err
	}
	if err := etcd.Start(); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, in.Close(), etcd.Wait(), os.RemoveAll(data)) }()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return 0, fmt.Errorf("it did not get ready: %w", err)
	}
	return r.settled(ctx, driver.Process{PID: etcd.Process.Pid})
}
