package cli

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/migrate"
)

var errCopyRefused = errors.New("nothing can be copied until the refusals are resolved; --exclude leaves a topic out")

func (m *migration) checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check --from HOST:PORT",
		Short: "Say what stands in the way of a move, and what will differ after it",
		Long: `Check the addresses, the rights on both sides, and the limits, and change nothing.

It lists the configs that have no effect in Varve, the groups whose positions will move, and the
scopes that replace each principal's ACLs. It exits with 1 if a copy would be refused.`,
		Example: "  varve migrate check --from kafka:9092 --client-config client.properties",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return m.run(cmd, func(ctx context.Context, mover *migrate.Mover) error {
				report, err := mover.Check(ctx)
				if err != nil {
					return err
				}
				if m.json {
					err = printJSON(cmd.OutOrStdout(), report)
				} else {
					err = printCheck(cmd.OutOrStdout(), report)
				}
				if err == nil && report.Refused() {
					return errCopyRefused
				}
				return err
			})
		},
	}
	m.bindTopics(cmd)
	return reportInterruption(cmd)
}

func printCheck(out io.Writer, r *migrate.Report) error {
	err := printText(out, func(w io.Writer) {
		printLine(w, "TOPIC\tPARTITIONS\tOFFSETS\tSTATE")
		for _, t := range r.Topics {
			state := string(t.State)
			if t.Refusal != "" {
				state = "refused"
			}
			printLine(w, "%s\t%d\t%d\t%s", t.Topic, t.Partitions, t.Offsets, state)
		}
	})
	if err != nil {
		return err
	}
	return printText(out, func(w io.Writer) {
		printDifferences(w, r.Topics)
		printMovingGroups(w, r.Groups)
		printScopes(w, r)
		for _, note := range r.Notes {
			printLine(w, "\nnote: %s", note)
		}
		if r.Refused() {
			printLine(w, "")
			printRefusals(w, r)
		}
	})
}

// printDifferences prints each difference once, because most come from the brokers' defaults.
func printDifferences(w io.Writer, topics []migrate.TopicCheck) {
	byDifference := map[migrate.Difference][]string{}
	for _, t := range topics {
		for _, d := range t.Differences {
			byDifference[d] = append(byDifference[d], t.Topic)
		}
	}
	if len(byDifference) > 0 {
		printLine(w, "\nConfigs that work differently in Varve:")
	}
	byConfig := func(a, b migrate.Difference) int { return strings.Compare(a.Config+"="+a.Value, b.Config+"="+b.Value) }
	for _, d := range slices.SortedFunc(maps.Keys(byDifference), byConfig) {
		printLine(w, "  %s=%s (%s): %s", d.Config, d.Value, someTopics(byDifference[d]), d.Effect)
	}
}

// someTopics names topics, or counts them if they are many.
func someTopics(names []string) string {
	if len(names) > 3 {
		return unit.Count(len(names), "topic")
	}
	return strings.Join(names, ", ")
}

func printMovingGroups(w io.Writer, groups []migrate.GroupCheck) {
	if len(groups) > 0 {
		printLine(w, "\nGroups whose positions move; promote the topics of each together:")
	}
	for _, g := range groups {
		if g.Name == g.ID {
			printLine(w, "  %s: %s", g.ID, strings.Join(g.Topics, ", "))
		} else {
			printLine(w, "  %s, which Varve's own commands call %s: %s", g.ID, g.Name, strings.Join(g.Topics, ", "))
		}
	}
}

func printScopes(w io.Writer, r *migrate.Report) {
	if len(r.Access.Principals) > 0 {
		printLine(w, "\nScopes that replace the ACLs:")
	}
	for _, p := range r.Access.Principals {
		printLine(w, "  %s: %s", p.Name, strings.Join(p.Scopes, " "))
	}
	for _, note := range r.Access.Notes {
		printLine(w, "%s", note)
	}
	if len(r.Access.Untranslated) > 0 {
		printLine(w, "\nACLs without an equivalent:")
	}
	for _, rule := range r.Access.Untranslated {
		printLine(w, "  %s: %s. %s", rule.Principal, rule.Text, rule.Why)
	}
}

func printRefusals(w io.Writer, r *migrate.Report) {
	for _, why := range r.Refusals {
		printLine(w, "refused: %s", why)
	}
	for _, t := range r.Topics {
		if t.Refusal != "" {
			printLine(w, "refused: topic %s: %s", t.Topic, t.Refusal)
		}
	}
}
