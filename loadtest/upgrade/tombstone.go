package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// checkTombstones has the release fold a tombstone, so that only a file in the bucket has it. This tree
// must keep the stream deleted, also if its objects return, and must carry the tombstone into its next fold.
func checkTombstones(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	clock, saved := filepath.Join(dir, "clock"), filepath.Join(dir, "saved")
	flags := []string{"--test-clock", clock, "--shared-below=0", "--sweep-interval=200ms", "--sweep-grace=1s"}
	var old sdk.Position
	err = s.serve(ctx, b.old, stopped, func(c cli) (err error) {
		err = c.all(ctx, "namespace create app", "stream create app/gone", "old | append app/gone --ack archive",
			"stream create app/live", "kept | append app/live --ack archive")
		if err != nil {
			return err
		}
		_, old, err = s.read(ctx, "app/gone", sdk.FromStart())
		return err
	}, flags...)
	if err == nil {
		err = copyStream(s.bucket, saved, "app/gone")
	}
	if err == nil {
		err = s.serve(ctx, b.old, stopped, func(c cli) error { return s.deleteAndFold(ctx, c, clock, "gone") }, flags...)
	}
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}

	stale := s
	stale.bucket += "-stale"
	if err := errors.Join(os.CopyFS(stale.bucket, os.DirFS(s.bucket)), copyStream(saved, stale.bucket, "app/gone")); err != nil {
		return err
	}
	restored, err := stale.restoreCopy(ctx, b.head, "restored")
	if err != nil {
		return err
	}
	verify := func(c cli) error {
		return errors.Join(c.expectAll(ctx, "!read app/gone -> app/gone", `read app/live -> ^kept\n$`),
			s.refusesRead(ctx, "app/gone", old, sdk.ErrStreamDeleted))
	}
	err = restored.serve(ctx, b.head, killed, func(c cli) error {
		return errors.Join(verify(c), c.expectAll(ctx, "stream create app/gone", "new | append app/gone", `read app/gone -> ^new\n$`))
	})
	if err != nil {
		return fmt.Errorf("after a restore: %w", err)
	}
	err = s.serve(ctx, b.head, stopped, func(c cli) error {
		if b.Level < baselineLevel {
			if err := deleteUpgradeSnapshot(ctx, c); err != nil {
				return err
			}
		}
		return errors.Join(verify(c), s.deleteAndFold(ctx, c, clock, "live"), s.onlyFolded("gone"))
	}, flags...)
	if err != nil {
		return fmt.Errorf("after the upgrade: %w", err)
	}
	return together(b.readers(), func(binary string) error {
		return cli{binary: binary}.run(ctx, "backup verify --from", s.objects()).failure()
	})
}

// deleteUpgradeSnapshot deletes the snapshot of this tree's first start. The tombstone of a stream that a snapshot has
// is not folded.
func deleteUpgradeSnapshot(ctx context.Context, c cli) error {
	return c.expectAll(ctx, `eventually snapshot list -> 1-1\s+kept`, "snapshot delete 1-1 --yes")
}

// copyStream copies the segments and manifests of a stream from one directory bucket to another.
func copyStream(from, to, stream string) error {
	return together([]string{"streams", "manifests"}, func(folder string) error {
		return os.CopyFS(filepath.Join(to, folder, stream), os.DirFS(filepath.Join(from, folder, stream)))
	})
}

// deleteAndFold deletes a stream of the namespace app, and waits until its tombstone has left the catalog.
// A fold is due when the clock is a day away from the last one, so the clock moves back and forth.
func (s single) deleteAndFold(ctx context.Context, c cli, clock, name string) error {
	if err := c.all(ctx, "stream delete --yes app/"+name); err != nil {
		return err
	}
	err := eventually(ctx, func() error {
		for _, ahead := range []string{"25h", "0s"} {
			const notice = 300 * time.Millisecond // The broker polls both the file and the time of the last fold.
			err := errors.Join(os.WriteFile(clock, []byte(ahead), 0o600), cluster.Sleep(ctx, notice), c.all(ctx, "clock confirm"), cluster.Sleep(ctx, notice))
			if err != nil {
				return err
			}
		}
		metrics, err := c.request(ctx, "GET /metrics")
		return errors.Join(err, equal("the tombstone is folded", strings.Contains(metrics.Body, "\nvarve_tombstones_folded_total 1\n"), true))
	})
	if err != nil {
		return err
	}
	return eventually(ctx, func() error { return s.onlyFolded(name) })
}

// onlyFolded checks that the bucket's only tombstones are the two copies of one file, and that they have a name.
func (s single) onlyFolded(name string) error {
	var paths []string
	err := filepath.WalkDir(filepath.Join(s.bucket, "tombstones"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(paths) != 2 {
		return fmt.Errorf("the bucket has the tombstones %q, want two copies of one file", paths)
	}
	return together(paths, func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		unzipped, err := gzip.NewReader(bytes.NewReader(data))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		text, err := io.ReadAll(unzipped)
		return errors.Join(err, equal(path+" has "+name, strings.Contains(string(text), name), true))
	})
}
