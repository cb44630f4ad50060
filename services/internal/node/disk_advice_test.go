package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/wal/vfs"
)

// runOn starts a server whose log is on a disk, calls use with a client, and stops the server.
func runOn(t *testing.T, cfg *run.Config, disk vfs.FS, use func(context.Context, *sdk.Client)) error {
	t.Helper()
	o := Options{Config: cfg, Logger: slog.New(slog.DiscardHandler), FS: disk}
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	return Serve(ctx, o, func(address string) {
		defer stop(&run.SignalError{Signal: os.Interrupt})
		c, err := sdk.Dial(address)
		if err != nil {
			t.Error(err)
			return
		}
		use(ctx, c)
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A start on a disk that is full, read-only or failing says so. Once the disk is corrected as
// the error advises, the server starts and has its record.
func TestStartAdviceForTheDisk(t *testing.T) {
	inLog := func(op vfs.Op) bool { return filepath.Base(filepath.Dir(op.Path)) == "wal" }
	for name, test := range map[string]struct {
		rule   vfs.Rule
		advice string
	}{
		"full":       {vfs.Rule{Kind: vfs.OpWrite, Count: -1, Err: syscall.ENOSPC}, "free some space"},
		"read-only":  {vfs.Rule{Kind: vfs.OpCreate, Count: -1, Err: syscall.EROFS}, "mount the volume read-write"},
		"sync fails": {vfs.Rule{Kind: vfs.OpSync, Count: -1, Match: inLog}, "repair the disk"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			cfg.AutoCreate = true
			// The first run ends without a clean stop, so the next start has to rewrite the end of the log.
			failing := vfs.NewFault(vfs.OS())
			err := runOn(t, cfg, failing, func(ctx context.Context, c *sdk.Client) {
				if _, err := c.Append(ctx, "a/b", []sdk.Record{{Value: []byte("x")}}); err != nil {
					t.Error(err)
				}
				failing.Fail(vfs.Rule{Kind: vfs.OpSync, Count: -1})
			})
			if err == nil {
				t.Fatal("the first run stopped cleanly although every sync failed")
			}

			faulty := vfs.NewFault(vfs.OS())
			faulty.Fail(test.rule)
			err = runOn(t, cfg, faulty, func(context.Context, *sdk.Client) { t.Error("the server started on the faulty disk") })
			if err == nil || !strings.Contains(err.Error(), test.advice) || strings.Contains(err.Error(), "corrupt") {
				t.Errorf("error = %v, want the advice %q and no word of corruption", err, test.advice)
			}

			var tail sdk.Tail
			var failed error
			err = runOn(t, cfg, vfs.OS(), func(ctx context.Context, c *sdk.Client) {
				tail, failed = c.CheckTail(ctx, sdk.Shard{Stream: "a/b"})
			})
			if err := errors.Join(err, failed); err != nil || tail.Next != 1 {
				t.Errorf("on the corrected disk: next offset = %d, error = %v; want 1 and no error", tail.Next, err)
			}
		})
	}
}
