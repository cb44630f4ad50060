package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// script has every command of the release that calls a server, for a cluster of one broker. A
// line that begins with "!" must fail.
func script() []string {
	return []string{
		"namespace create app --create-on-append --default-shards 1 --retention-age 1000h",
		"namespace update app --retention-records 1000000",
		"namespace describe app",
		"namespace list",
		"namespace create empty",
		"namespace delete empty",
		"!namespace describe empty",
		"stream create app/s --shards 1 --retention-bytes 1GiB",
		"!stream create app/s",
		"!stream create app/s --no-such-flag",
		"stream update app/s --max-record-bytes 4KiB",
		"a b c | append app/s --key k --header h=v --ack archive",
		"d | append app/s --expected-offset 3",
		"!e | append app/s --expected-offset 3",
		"fence app/s owner",
		"!e | append app/s --fence-token intruder",
		"fence app/s --clear",
		"read app/s",
		"!read app/s --from 100",
		"!read app/missing",
		"tail app/s --from start --limit 2",
		"read app/s --group g --limit 2",
		"group list app/s",
		"group describe app/s g",
		"group reset app/s g --to start",
		"trim app/s 1",
		"group delete app/s g",
		"stream describe app/s",
		"stream list app",
		"snapshot create",
		"snapshot list",
		"snapshot describe 1-1",
		"shard describe app/s",
		"!shard move app/s --to unknown",
		"!shard abandon app/s --broker unknown --dry-run",
		"cluster status",
		"cluster brokers",
		"cluster member list",
		"!cluster member add other=http://127.0.0.1:1",
		"!cluster member remove other",
		"cluster drain broker-1 --undo",
		"cluster inherit --yes",
		"feature list",
		"!feature finalize unknown",
		"stream delete app/s --yes",
		"stream undelete app/s --snapshot 1-1",
		"e | append app/s --ack archive",
		"stream create app/purged",
		"stream delete app/purged --purge --yes",
		"bench latency --duration 1s --warmup 0s --rate 100",
		"snapshot delete 1-1",
	}
}

// transcript is what programs can observe of one run of the script.
type transcript struct {
	commands surface // exit codes and JSON fields
	metrics  string
}

// checkCommands runs the script with the release alone, and compares that with the release's
// commands against this tree's server, and with this tree alone. This tree's clusters are new, so
// they have all features.
func checkCommands(ctx context.Context, b builds, dir string) error {
	if err := checkScriptIsComplete(ctx, b.old); err != nil {
		return err
	}
	want, err := play(ctx, b, b.old, b.old, filepath.Join(dir, "release"))
	if err != nil {
		return fmt.Errorf("the release's commands against the release: %w", err)
	}
	// This tree keeps app/s in packs, and JSON omits empty values. They are compared for app/segment.
	for _, field := range []string{"segments", "bytes", "manifest"} {
		delete(want.commands, "shard describe app/s: field [].archive."+field)
	}
	var errs []error
	for name, client := range map[string]string{"old-commands": b.old, "new-commands": b.head} {
		got, err := play(ctx, b, client, b.head, filepath.Join(dir, name))
		if err == nil {
			err = errors.Join(want.commands.keptBy(got.commands), metricsOf(want.metrics, true).keptBy(metricsOf(got.metrics, false)))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s against this tree: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// checkScriptIsComplete fails if the release has a command with a --server flag that is not run.
func checkScriptIsComplete(ctx context.Context, binary string) error {
	var missing []string
	err := walkHelp(ctx, binary, "", func(command, help string) {
		calls := strings.Contains(help, "--server string") && !strings.Contains(help, "\nAvailable Commands:\n")
		offline := command == "fsck" || command == "cluster member alone" // play runs the first; the second calls no server
		if calls && !offline && !slices.ContainsFunc(script(), func(line string) bool { return strings.Contains(line, command) }) {
			missing = append(missing, command)
		}
	})
	if len(missing) > 0 {
		return fmt.Errorf("the script does not run these commands: %s", strings.Join(missing, ", "))
	}
	return err
}

// play runs the script and the release's SDK against a new server, and then the commands that
// read its files.
func play(ctx context.Context, b builds, client, server, dir string) (transcript, error) {
	t := transcript{commands: surface{}}
	s, err := newSingle(dir)
	if err != nil {
		return t, err
	}
	c := cli{client, s.address}
	err = s.serve(ctx, server, stopped, func(cli) (err error) {
		for _, line := range script() {
			if err := t.record(ctx, c, line); err != nil {
				return err
			}
		}
		// The objects of the deleted streams are findings until the server has removed them.
		// Fsck reads the bucket, so it must be of the build that wrote it.
		if err := eventually(ctx, func() error {
			return t.record(ctx, cli{server, s.address}, "fsck --server", s.address, "--from", s.objects())
		}); err != nil {
			return err
		}
		if _, err := output(ctx, b.client, s.address, "sdk"); err != nil {
			return err
		}
		if _, err := get(ctx, s.address, "/healthz"); err != nil {
			return err
		}
		t.metrics, err = get(ctx, s.address, "/metrics")
		return err
	})
	if err != nil {
		return t, err
	}
	// Only the binary that wrote the files has to understand them.
	c.binary = server
	var ownSegments []string // By default this tree archives so few records in a pack.
	if server != b.old {
		ownSegments = []string{"--shared-below", "0"}
	}
	if err := s.serve(ctx, server, stopped, func(cli) error {
		c := cli{client, s.address}
		if err := c.all(ctx, "stream create app/segment", "a | append app/segment --ack archive"); err != nil {
			return err
		}
		return t.record(ctx, c, "shard describe app/segment")
	}, ownSegments...); err != nil {
		return t, err
	}
	segment, err := findSegment(filepath.Join(s.bucket, "streams", "app", "segment"))
	if err != nil {
		return t, err
	}
	return t, errors.Join(
		t.record(ctx, c, "wal inspect --summary", s.data),
		t.record(ctx, c, "segment inspect", segment),
		t.record(ctx, c, "restore --dry-run --from", s.objects()))
}

// record runs a line of the script with --json, and notes its exit code and its fields.
func (t *transcript) record(ctx context.Context, c cli, line string, more ...string) error {
	command, fails := strings.CutPrefix(line, "!")
	r := c.run(ctx, command, append(more, "--json")...)
	if fails && r.code == 0 {
		return fmt.Errorf("%s succeeded, want a failure", r.command)
	} else if !fails && r.code != 0 {
		return r.failure()
	}
	fields, err := jsonFields(r.out)
	if err != nil {
		return fmt.Errorf("%s: %w", r.command, err)
	}
	t.commands[line+": the exit code"] = fmt.Sprint(r.code)
	for path, kind := range fields {
		if !strings.HasPrefix(path, "[].warnings") { // bench warns only on a busy machine
			t.commands[line+": field "+path] = kind
		}
	}
	return nil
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
