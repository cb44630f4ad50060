package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
)

func main() {
	once := flag.Bool("once", false, "end after the tour")
	data := flag.String("data", "varve-data", "data directory")
	listen := flag.String("listen", "127.0.0.1:4400", "address")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Println("building varve")
	binary, err := server.Build(ctx, "bin")
	if err == nil {
		err = show(ctx, binary, *data, *listen, *once)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "tour:", err)
		os.Exit(1)
	}
}

// show runs the tour with a binary on data and listen.
func show(ctx context.Context, binary, data, listen string, once bool) error {
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	t := &Tour{binary: binary, data: data, listen: listen}
	if err := t.start(ctx); err != nil {
		return err
	}
	err := t.steps(ctx)
	if err == nil && !once {
		fmt.Printf("\nThe service keeps running at http://%s, its state is in %s, its log in %s. Ctrl-C stops it.\n", listen, data, t.log())
		select {
		case <-ctx.Done():
		case <-t.server.Done():
			return fmt.Errorf("the service exited unexpectedly: see %s", t.log())
		}
	}
	return errors.Join(err, t.server.Stop())
}

// A Tour shows the service to somebody who reads along.
type Tour struct {
	binary, data, listen string
	server               *cluster.Broker
}

func (t *Tour) log() string { return filepath.Join(t.data, "server.log") }

func (t *Tour) start(ctx context.Context) error {
	// Records become objects after two seconds here, so that a short tour sees it.
	t.server = cluster.Dev(t.binary, t.listen, t.log(), "--data", t.data, "--segment-age", "2s")
	return t.server.Up(ctx)
}
