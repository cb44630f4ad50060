package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

func checkFlags(_ context.Context, b builds, _ string) error {
	old, oldErr := flagsOf(b.oldHelp())
	head, headErr := flagsOf(b.headHelp())
	if err := errors.Join(oldErr, headErr); err != nil {
		return err
	}
	if _, ok := old["varve stream create --shards"]; !ok {
		return fmt.Errorf("the release's help was not understood: it yields %d commands and flags", len(old))
	}
	for name, was := range old {
		_, flag, _ := strings.Cut(name, " --")
		if change, ok := changedDefaults[flag]; ok {
			old[name] = strings.Replace(was, strconv.Quote(change.from), strconv.Quote(change.to), 1)
		}
	}
	return old.keptBy(head)
}

// changedDefaults are the flags whose new default the changelog announces.
var changedDefaults = map[string]struct{ from, to string }{
	"allowed-origins": {"[localhost,self]", "[self]"},
	"retry-delay":     {"250ms", "0s"}, // The broker applies the back-off.
}

func flagsOf(texts map[string]string, err error) (surface, error) {
	s := surface{}
	for command, help := range texts {
		addFlags(s, command, help)
	}
	return s, err
}

// helpOf returns a function that collects the help text of each command of a binary, once.
func helpOf(ctx context.Context, binary string) func() (map[string]string, error) {
	return sync.OnceValues(func() (map[string]string, error) {
		texts := map[string]string{}
		return texts, walkHelp(ctx, binary, "", func(command, help string) { texts[command] = help })
	})
}

// releasedHelp returns the release's help texts from the cache, because each text takes one process.
func (b builds) releasedHelp(ctx context.Context) (texts map[string]string, err error) {
	path, err := b.cached("help", "loadtest/upgrade/flags.go", func(path string) error {
		texts, err := helpOf(ctx, b.old)()
		data, jsonErr := json.Marshal(texts)
		return errors.Join(err, jsonErr, os.WriteFile(path, data, 0o644))
	})
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(path)
	err = errors.Join(err, json.Unmarshal(data, &texts))
	return texts, err
}

// walkHelp visits a command and all its subcommands, each with its help text.
func walkHelp(ctx context.Context, binary, command string, visit func(command, help string)) error {
	r := cli{binary: binary}.run(ctx, command, "--help")
	if err := r.failure(); err != nil {
		return err
	}
	visit(command, r.out)
	var list string // A heading is "Available Commands:", or names a task, as "Record Commands:" does.
	for section := range strings.SplitSeq(r.out, "\n\n") {
		if heading, lines, _ := strings.Cut(section, "\n"); strings.HasSuffix(heading, " Commands:") {
			list += strings.TrimSuffix(lines, "\n") + "\n"
		}
	}
	for line := range strings.Lines(list) {
		if err := walkHelp(ctx, binary, strings.TrimSpace(command+" "+strings.Fields(line)[0]), visit); err != nil {
			return err
		}
	}
	return nil
}

// addFlags adds a command, and the shorthand, value and default of each flag in its help text.
func addFlags(s surface, command, help string) {
	name := strings.TrimSpace("varve " + command)
	s[name] = "a command"
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	pattern := regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)(?: (\S+))?  +.*?(?:\(default ([^()]*)\))?$`)
	for _, m := range pattern.FindAllStringSubmatch(flags, -1) {
		shorthand, flag, value, byDefault := m[1], m[2], m[3], m[4]
		if value == "duration" {
			byDefault = canonicalDuration(byDefault)
		}
		s[name+" "+flag] = fmt.Sprintf("(value %q, default %q)", value, byDefault)
		if shorthand != "" {
			s[name+" "+shorthand] = "short for " + flag
		}
	}
}

// canonicalDuration gives equal durations one spelling: the first release prints 1d as 24h0m0s.
func canonicalDuration(text string) string {
	days, rest, found := strings.Cut(text, "d")
	if !found {
		days, rest = "0", text
	}
	n, daysErr := strconv.Atoi(days)
	d, err := time.ParseDuration("0s" + rest)
	if daysErr != nil || err != nil {
		return text
	}
	return (time.Duration(n)*24*time.Hour + d).String()
}
