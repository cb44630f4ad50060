package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// checkBackup has the release make a backup copy of a dataset. This tree verifies it, continues it,
// and restores both states without the cluster's bucket.
func checkBackup(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	s.largeBatches = true
	first, continued := filepath.Join(dir, "first"), filepath.Join(dir, "continued")
	// copyAfter changes the cluster and copies it. Each build that can read the copy must find it complete.
	copyAfter := func(c cli, changes ...string) error {
		if err := c.all(ctx, changes...); err != nil {
			return err
		}
		if err := c.run(ctx, "backup copy --to", "dir://"+continued).failure(); err != nil {
			return err
		}
		return together(b.readers(), func(binary string) error {
			return cli{binary: binary}.run(ctx, "backup verify --deep --from", "dir://"+continued).failure()
		})
	}
	d := newDataset(b, "copied", s.kafka)
	err = s.serve(ctx, b.old, killed, func(c cli) error {
		if err := errors.Join(c.all(ctx, "namespace create app", "namespace create "+kafkaNamespace), d.write(ctx, c)); err != nil {
			return err
		}
		return copyAfter(c, "stream create app/s", "old | append app/s", "stream create app/purged", "x | append app/purged")
	})
	if err != nil {
		return fmt.Errorf("copying with the release: %w", err)
	}
	if err := os.CopyFS(first, os.DirFS(continued)); err != nil {
		return err
	}
	err = s.serve(ctx, b.head, killed, func(c cli) error {
		return copyAfter(c, "new | append app/s", "stream delete app/purged --purge --yes")
	})
	if err != nil {
		return fmt.Errorf("continuing the copy: %w", err)
	}
	if err := os.Rename(s.bucket, s.bucket+"-lost"); err != nil {
		return err
	}

	d.restored = true
	restore := func(bucket string, checks ...string) error {
		s.bucket, s.data = bucket, bucket+"-data"
		err := cli{binary: b.head}.run(ctx, "restore --yes --from", s.objects(), "--data", s.data).failure()
		if err == nil {
			err = s.serve(ctx, b.head, killed, func(c cli) error {
				return errors.Join(c.all(ctx, "token enable --all", "clock confirm"), c.expectAll(ctx, checks...), d.verify(ctx, c))
			})
		}
		if err != nil {
			return fmt.Errorf("restoring %s: %w", bucket, err)
		}
		return nil
	}
	return errors.Join(
		restore(first, `read app/s -> ^old\n$`, `read app/purged -> ^x\n$`),
		restore(continued, `read app/s -> ^old\nnew\n$`, "!read app/purged -> app/purged"))
}
