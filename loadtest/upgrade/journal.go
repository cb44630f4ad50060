package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// checkJournal has the release store what the feature recovery allows: streams that a restore has left
// out, a gap from a repair, and settings that no snapshot has. This tree opens that, and also restores it.
func checkJournal(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	if err := writeJournal(ctx, b, &s); err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	restored := s
	restored.bucket, restored.data = filepath.Join(dir, "restored-bucket"), filepath.Join(dir, "restored")
	err = errors.Join(os.CopyFS(restored.bucket, os.DirFS(s.bucket)), settingsAreProven(ctx, b, restored.objects(), true),
		cli{binary: b.head}.run(ctx, "restore --yes --from", restored.objects(), "--data", restored.data).failure())
	if err != nil {
		return err
	}
	verify := func(c cli) error {
		return c.expectAll(ctx, `read app/gap -> ^a\nc\n$`, "stream describe app/empty --json -> 123456", "quota describe app --json -> 654321",
			"!stream undelete app/purged --snapshot 1-1 -> purged", `read other/s -> ^kept\n$`)
	}
	adopt := func(c cli) error {
		return errors.Join(c.expectAll(ctx, "left-out list -> other/s", "left-out adopt other/s"), verify(c))
	}
	if err := s.serve(ctx, b.head, killed, adopt); err != nil {
		return fmt.Errorf("after the upgrade: %w", err)
	}
	return restored.serve(ctx, b.head, killed, verify) // A full restore includes the left-out stream.
}

// writeJournal changes s.data to the directory of a partial restore.
func writeJournal(ctx context.Context, b builds, s *single) error {
	const add = " | append app/gap --ack archive"
	run := func(lines ...string) error {
		return s.serve(ctx, b.old, stopped, func(c cli) error { return c.expectAll(ctx, lines...) }, "--shared-below=0")
	}
	err := run("namespace create app", "namespace create other", "stream create other/s", "kept | append other/s",
		"stream create app/purged", "x | append app/purged", "snapshot create", "stream create app/gap", "a"+add, "b"+add, "c"+add)
	if err != nil {
		return err
	}
	s.data += "-partial"
	if err := (cli{binary: b.old}).run(ctx, "restore --include app --from", s.objects(), "--data", s.data).failure(); err != nil {
		return err
	}
	last, err := findSegment(filepath.Join(s.bucket, "streams", "app", "gap"))
	segments, globErr := filepath.Glob(filepath.Join(filepath.Dir(last), "*.seg"))
	if err := errors.Join(err, globErr, equal("segments of app/gap", len(segments), 3)); err != nil {
		return err
	}
	return errors.Join(os.Remove(segments[1]), run("stream repair app/gap --yes", "stream delete app/purged --purge --yes",
		"stream create app/empty", "stream update app/empty --retention-records 123456", "quota set app --streams 654321"))
}

// findSegment returns the path of a segment below dir.
func findSegment(dir string) (found string, err error) {
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".seg" {
			found = path
		}
		return err
	})
	if err == nil && found == "" {
		err = fmt.Errorf("there is no segment below %s", dir)
	}
	return found, err
}
