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

// transcript is what programs can observe of one run of the script.
type transcript struct {
	commands surface // exit codes, JSON fields, routes and Kafka requests
	metrics  string
	upgraded bool // The commands are this tree's, so the script follows the changelog.
}

// checkCommands runs the script with the release alone, and compares that with the release's
// commands against this tree's server, and with this tree alone. This tree's clusters are new, so
// they have all features.
func checkCommands(ctx context.Context, b builds, dir string) error {
	type pairing struct {
		name, client, server string
		transcript
	}
	all := []*pairing{
		{name: "release", client: b.old, server: b.old},
		{name: "old-commands", client: b.old, server: b.head},
		{name: "new-commands", client: b.head, server: b.head},
	}
	err := together(all, func(p *pairing) (err error) {
		if p.transcript, err = play(ctx, b, p.client, p.server, filepath.Join(dir, p.name)); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		return nil
	})
	if err = errors.Join(err, checkScriptIsComplete(b)); err != nil {
		return err
	}
	want := all[0]
	// Level 2 keeps app/s in packs, and JSON omits empty values. They are compared for app/segment.
	for _, field := range []string{"segments", "bytes", "manifest"} {
		delete(want.commands, "shard describe app/s: field [].archive."+field)
	}
	var errs []error
	metrics := metricsOf(want.metrics, b.Level == 1)
	for _, got := range all[1:] {
		if err := errors.Join(want.commands.keptBy(got.commands), metrics.keptBy(metricsOf(got.metrics, false))); err != nil {
			errs = append(errs, fmt.Errorf("%s against this tree: %w", got.name, err))
		}
	}
	return errors.Join(errs...)
}

// checkScriptIsComplete fails if the release has a command with a --server flag that is not run.
func checkScriptIsComplete(b builds) error {
	var missing []string
	texts, err := b.oldHelp()
	for command, help := range texts {
		calls := strings.Contains(help, "--server string") && !strings.Contains(help, " Commands:\n")
		// Play runs the first three, login needs an identity provider, and the others call no server.
		offline := slices.Contains([]string{"fsck", "token root", "backup copy", "login", "cluster member alone", "context add", "cluster take-back"}, command)
		offline = offline || strings.HasPrefix(command, "migrate ") // Play runs these too.
		if calls && !offline && !slices.ContainsFunc(script(b.Level), func(line string) bool { return strings.Contains(line, command) }) {
			missing = append(missing, command)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the script does not run these commands: %s", strings.Join(missing, ", "))
	}
	return err
}

// play runs the script and the release's SDK against a new server, and then the commands that
// read its files.
func play(ctx context.Context, b builds, client, server, dir string) (transcript, error) {
	t := transcript{commands: surface{}, upgraded: client == b.head}
	s, err := newSingle(b, dir)
	if err != nil {
		return t, err
	}
	c := s.cli(client)
	err = s.serve(ctx, server, stopped, func(cli) (err error) {
		if b.Level >= 3 {
			if err := c.all(ctx, "namespace create bank"); err != nil {
				return err
			}
			held, err := b.openTransaction(ctx, s.address, "bank")
			if err != nil {
				return err
			}
			defer held.finish("") // The script aborts its transaction.
		}
		for _, line := range script(b.Level) {
			if err := t.record(ctx, c, line); err != nil {
				return err
			}
		}
		// The objects of the deleted streams are findings until the server has removed them.
		// Fsck reads the bucket, so it must be of the build that wrote it.
		if err := eventually(ctx, func() error {
			return t.record(ctx, s.cli(server), "fsck --server", s.address, "--from", s.objects())
		}); err != nil {
			return err
		}
		if err := errors.Join(b.runClients(ctx, s.address, "sdk"), t.recordRoutes(ctx, b, c)); err != nil {
			return err
		}
		if s.kafka != "" {
			if err := errors.Join(t.recordKafka(ctx, s.kafka), t.record(ctx, c, "token root --data", s.data)); err != nil {
				return err
			}
		}
		if b.Level >= 5 {
			if err := t.recordMigration(ctx, c, s.kafka); err != nil {
				return err
			}
		}
		if b.Level >= journalLevel { // These read the bucket too.
			c, target := s.cli(server), s.objects()+"-copy"
			if err := errors.Join(t.record(ctx, c, "backup copy --to", target), t.record(ctx, c, "backup verify --from", target)); err != nil {
				return err
			}
		}
		metrics, err := c.request(ctx, "GET /metrics")
		t.metrics = metrics.Body
		return errors.Join(err, equal("status of /metrics", metrics.Status, 200), c.answers(ctx, "GET /healthz", 200))
	})
	if err != nil {
		return t, err
	}
	// Only the binary that wrote the files has to understand them.
	c.binary = server
	var ownSegments []string // By default level 2 archives so few records in a pack.
	if server != b.old || b.Level >= 2 {
		ownSegments = []string{"--shared-below", "0"}
	}
	if err := s.serve(ctx, server, stopped, func(cli) error {
		c := s.cli(client)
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
	if strings.Contains(line, " -> ") {
		return c.expect(ctx, line)
	}
	command, fails := strings.CutPrefix(line, "!")
	if t.upgraded {
		command = upgradeSteps(command)
	}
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
		// Bench warns, and doctor gives advice, only on a busy machine. There, a worker may also have been forgotten.
		if !strings.HasPrefix(path, "[].warnings") && path != "[].findings[].advice" && !strings.HasPrefix(path, "[].activity.worker") {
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
