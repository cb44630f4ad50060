package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/durable"
	"github.com/varve-io/varve/loadtest/peers/internal/electric"
	"github.com/varve-io/varve/loadtest/peers/internal/ursula"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/local"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// httpServers are the running processes of a system that speaks the Durable Streams protocol.
type httpServers interface {
	Describe() driver.Description
	Processes() []driver.Process
	Close() error
}

// measureHTTP runs all loads of httpStreams once, on new servers.
func (r *race) measureHTTP(ctx context.Context, e entry, w workload.Workload) (_ figures, err error) {
	if err := passOnFileLimit(); err != nil {
		return nil, err
	}
	servers, endpoint, err := r.startHTTP(ctx, e, w)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	r.noteSettings(e, servers.Describe())
	run := &httpRun{options: r.options, endpoint: endpoint, nodes: servers.Processes()[:e.nodes], say: r.say, figures: figures{}}
	r.sayProcesses(run.nodes)
	ctx, cancel := context.WithTimeout(ctx, runLimit+2*r.duration)
	defer cancel()
	return run.measure(ctx)
}

func (r *race) startHTTP(ctx context.Context, e entry, w workload.Workload) (httpServers, durable.Endpoint, error) {
	dir := r.path("servers")
	switch e.entrant {
	case varve:
		s, err := local.Start(ctx, local.Options{Programs: cluster.Programs{Varve: r.varve}, Dir: dir}, w)
		if err != nil {
			return nil, durable.Endpoint{}, err
		}
		return s, durable.Endpoint{Nodes: strings.Split(s.Cluster.Servers, ","), Root: "/v1/stream/" + local.Namespace}, nil
	case ursulaAlways:
		s, err := ursula.Start(ctx, dir, e.nodes)
		if err != nil {
			return nil, durable.Endpoint{}, err
		}
		return s, s.Endpoint, nil
	case electricAlways:
		s, err := electric.Start(ctx, dir)
		if err != nil {
			return nil, durable.Endpoint{}, err
		}
		return s, s.Endpoint, nil
	}
	return nil, durable.Endpoint{}, fmt.Errorf("%s does not speak the Durable Streams protocol", e.entrant)
}

// passOnFileLimit lets the servers open thousands of connections. A Go program raises its own limit of
// open files when it starts, but its children get the higher limit only after it has set the limit itself.
func passOnFileLimit() error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return fmt.Errorf("read the limit of open files: %w", err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return fmt.Errorf("set the limit of open files: %w", err)
	}
	return nil
}
