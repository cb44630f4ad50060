package health

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	// promotionPatience is how long the last step of a promotion may take before it counts as interrupted.
	promotionPatience = time.Minute
	// maxCopyProblems is how many copies are named.
	maxCopyProblems = 20
)

// surveyCopies adds the streams that are being copied from Kafka.
func (m *Monitor) surveyCopies(ctx context.Context, c *Cluster) error {
	copying, named := 0, 0
	for after := ""; ; {
		rows, next, err := m.opts.Catalog.Migrations().Unfinished(ctx, "", after, 0)
		if err != nil {
			return err
		}
		for _, row := range rows {
			p, stuck := copyProblem(row)
			if !stuck {
				copying++
			} else if named++; named <= maxCopyProblems {
				c.Problems = append(c.Problems, p)
			}
		}
		if after = next; next == "" {
			break
		}
	}
	if copying > 0 {
		c.Notices = append(c.Notices, fmt.Sprintf("a move from Kafka has yet to promote %s: see `varve migrate status`", unit.Count(copying, "stream")))
	}
	return nil
}

func copyProblem(row catalog.StreamRow) (p problem.Problem, stuck bool) {
	switch m := row.Config.Migration; {
	case m.Stopped != "":
		return problem.New(problem.CopyStopped, "the copy of stream %s from Kafka has stopped: %s; delete the stream, and copy it again", row.Name, m.Stopped), true
	case m.Promoted && time.Since(row.Updated.Time()) > promotionPatience:
		return problem.New(problem.CopyStopped, "the promotion of stream %s was interrupted: run `varve migrate promote` again", row.Name), true
	}
	return p, false
}
