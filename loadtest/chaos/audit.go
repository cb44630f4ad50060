package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"github.com/varve-io/varve/loadtest/check"
)

// audit checks the small streams and then the bucket. It adds faults of their history to the report.
func (s *Stage) audit(ctx context.Context, r *check.Report) error {
	if err := s.small.verify(ctx, r); err != nil {
		return err
	}
	o := s.Brokers[0].Options
	cmd := exec.CommandContext(ctx, o.Binary, "fsck", "--from", s.objects, "--json")
	cmd.Env = append(os.Environ(), o.Env...)
	out, failed := cmd.Output() // Any finding makes it fail, so the report decides.
	var report struct {
		Packs    int
		Findings []struct{ Fault, Key, Detail string }
	}
	if err := json.Unmarshal(out, &report); err != nil {
		return fmt.Errorf("varve fsck printed no report (%v): %w", failed, err)
	}
	if len(report.Findings) > 0 {
		f := report.Findings[0]
		return fmt.Errorf("varve fsck: %s %s: %s (%d findings in all)", f.Fault, f.Key, f.Detail, len(report.Findings))
	}
	if report.Packs == 0 && len(s.small.streams) > 0 {
		return fmt.Errorf("the bucket has no pack, although %d small streams are archived", len(s.small.streams))
	}
	return nil
}
