package oidc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk/textfile"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/problem"
)

// reloadEvery is the time between two reads of the rules.
const reloadEvery = time.Second

// RuleFile holds the last valid rules of a file.
type RuleFile struct {
	flag    string // It names the file in messages.
	path    string
	parse   func(text string) ([]Rule, error)
	loaded  fileContent // After OpenRules, only Follow uses it.
	rules   atomic.Pointer[[]Rule]
	scopes  atomic.Pointer[[]string]
	problem atomic.Pointer[string] // Nil while the rules are those of the file.
}

type fileContent struct{ text, failure string }

// OpenRules reads a file with [ParseRules].
func OpenRules(path string, issuers []string, checkScopes func([]string) error) (*RuleFile, error) {
	return OpenRulesOf("--oidc-rules", path, issuers, checkScopes)
}

// OpenRulesOf is [OpenRules] for the file of any flag.
func OpenRulesOf(flag, path string, issuers []string, checkScopes func([]string) error) (*RuleFile, error) {
	f := &RuleFile{flag: flag, path: path, parse: func(text string) ([]Rule, error) { return ParseRules([]byte(text), issuers, checkScopes) }}
	return f, f.load(f.read())
}

func (f *RuleFile) read() fileContent {
	text, err := textfile.Read(f.path)
	if err != nil {
		return fileContent{failure: err.Error()}
	}
	return fileContent{text: string(text)}
}

func (f *RuleFile) load(content fileContent) error {
	f.loaded = content
	if content.failure != "" {
		return errors.New(content.failure)
	}
	rules, err := f.parse(content.text)
	if err != nil {
		return err
	}
	var scopes []string
	for _, rule := range rules {
		scopes = append(scopes, rule.Scopes...)
	}
	f.scopes.Store(&scopes)
	f.rules.Store(&rules)
	return nil
}

// Scopes returns the scopes of all rules. The pointer changes only when the rules do.
func (f *RuleFile) Scopes() *[]string { return f.scopes.Load() }

// Problems says why the file cannot be used, if that is so.
func (f *RuleFile) Problems() []problem.Problem {
	text := f.problem.Load()
	if text == nil {
		return nil
	}
	return []problem.Problem{problem.New(problem.SignInRules, "%s", strings.ToValidUTF8(*text, "?"))}
}

// Follow reloads the rules until ctx ends. It compares contents, because Kubernetes changes a
// mounted file by replacing a link further up its path.
func (f *RuleFile) Follow(ctx context.Context, logger *slog.Logger) {
	if info, err := os.Stat(f.path); err == nil && !info.Mode().IsRegular() {
		return // A pipe can be read only once.
	}
	previous := f.loaded
	_ = job.Periodic{Name: job.OIDC, Every: reloadEvery, Quiet: true, Pass: func(context.Context) error {
		content := f.read()
		if content != previous || content == f.loaded { // Two reads must agree, because half of a rule may allow more than the whole.
			previous = content
			return nil
		}
		if err := f.load(content); err != nil {
			f.problem.Store(new(fmt.Sprintf("%s %s cannot be used, so the earlier rules still apply: %.300s", f.flag, f.path, err)))
			logger.Error("cannot reload "+f.flag+"; the earlier rules still apply", "file", f.path, "error", err)
			return err
		}
		f.problem.Store(nil)
		logger.Info("reloaded "+f.flag, "file", f.path, "rules", len(*f.rules.Load()))
		return nil
	}}.Run(ctx) // No pass ends the job.
}
