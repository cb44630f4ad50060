package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/base/run"
)

func TestDiskUse(t *testing.T) {
	for _, c := range []struct {
		total, free uint64 // In GiB.
		percent     int64
	}{{500, 100, 0}, {500, 5, 75}, {500, 0, 100}, {4, 3, 25}, {4, 1, 75}} {
		if used, size := diskUse(c.total<<30, c.free<<30); 100*used/size != c.percent {
			t.Errorf("%d of %d GiB free: use = %d%%, want %d%%", c.free, c.total, 100*used/size, c.percent)
		}
	}
}

func TestServerReportsAndSurvivesAFullCatalogDisk(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := config(t)
	cfg.AutoCreate = true
	dir := filepath.Join(cfg.Data, "catalog")
	must(os.MkdirAll(dir, 0o700))
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=80m,mode=700"); err != nil {
		t.Logf("this test needs the right to mount a file system: %v", err)
		return
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	ctx, stop := context.WithCancelCause(t.Context())
	addresses, exited := make(chan string, 1), make(chan error, 1)
	go func() {
		defer close(addresses)
		exited <- Serve(ctx, Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)}, func(a string) { addresses <- a })
	}()
	defer func() {
		stop(&run.SignalError{Signal: os.Interrupt})
		must(<-exited)
	}()
	address := <-addresses
	client, err := sdk.Dial(address, sdk.Options{})
	must(err)
	defer func() { _ = client.Close() }()
	await := func(problem string, want bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			h, err := client.ClusterHealth(ctx)
			must(err)
			if strings.Contains(fmt.Sprint(h.GetProblems()), problem) == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("problems = %q; want %q among them: %t", h.GetProblems(), problem, want)
			}
		}
	}
	h := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	create := func(name string) error { // The SDK would retry until there is space.
		_, err := varvev1connect.NewCatalogServiceClient(h, "http://"+address).CreateStream(ctx, &varvev1.CreateStreamRequest{Stream: name})
		return err
	}
	filler := filepath.Join(dir, "filler")
	must(os.WriteFile(filler, make([]byte, 18<<20), 0o600))
	await("near a limit: the disk of", true)
	must(create("old"))

	_ = os.WriteFile(filler, make([]byte, 40<<20), 0o600) // It takes what there is.
	await("disk is full", true)
	if err := create("new"); err == nil || !strings.Contains(err.Error(), "free some space") {
		t.Errorf("creating a stream on a full disk: error = %v, want the advice to free space", err)
	}
	_, err = client.DeleteStream(ctx, "old", 0)
	must(err)

	must(os.Remove(filler))
	await("disk is full", false)
	await(dir, false)
	must(create("new"))
}
