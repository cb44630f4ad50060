package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/migrate"
)

func (m *migration) statusCommand() *cobra.Command {
	var deep bool
	cmd := &cobra.Command{
		Use:   "status --from HOST:PORT",
		Short: "Compare the topics with their copies",
		Long: `Show how far each topic is copied, and change nothing. It exits with 1 if a topic has a problem,
such as a record that reached Kafka after the promotion.`,
		Example: "  varve migrate status --from kafka:9092\n  varve migrate status --from kafka:9092 --topics orders --deep",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return m.run(cmd, func(ctx context.Context, mover *migrate.Mover) error {
				topics, err := mover.Status(ctx, deep)
				if err != nil {
					return err
				}
				if m.json {
					err = printJSON(cmd.OutOrStdout(), map[string]any{"topics": topics})
				} else {
					err = printMigrationStatus(cmd.OutOrStdout(), topics, deep)
				}
				if err != nil {
					return err
				}
				return errProblems(topics)
			})
		},
	}
	m.bindTopics(cmd)
	cmd.Flags().BoolVar(&deep, "deep", false, "read the promoted topics on both sides, and compare every record")
	return reportInterruption(cmd)
}

func printMigrationStatus(out io.Writer, topics []migrate.TopicStatus, deep bool) error {
	err := printText(out, func(w io.Writer) {
		printLine(w, "TOPIC\tSTATE\tPARTITIONS\tRECORDS\tSIZE\tBEHIND")
		for _, t := range topics {
			if t.State == migrate.Promoted {
				printLine(w, "%s\t%s\t%d\t-\t-\t%d", t.Topic, string(t.State), t.Partitions, t.Behind)
			} else {
				printLine(w, "%s\t%s\t%d\t%d\t%s\t%d", t.Topic, string(t.State), t.Partitions, t.Records, unit.RoundSize(t.Bytes), t.Behind)
			}
		}
	})
	if err != nil {
		return err
	}
	return printText(out, func(w io.Writer) {
		for _, t := range topics {
			printTopicNotes(w, t, deep)
		}
	})
}

func printTopicNotes(w io.Writer, t migrate.TopicStatus, deep bool) {
	if t.Overtaken > 0 {
		printLine(w, "%s: the source deleted %s before they were copied", t.Topic, unit.Count(t.Overtaken, "offset"))
	}
	switch c := t.Compared; {
	case c != nil && c.Compacted > 0:
		printLine(w, "%s: compared %s, and passed over %d that one side has compacted", t.Topic, unit.Count(c.Equal, "equal record"), c.Compacted)
	case c != nil:
		printLine(w, "%s: compared %s", t.Topic, unit.Count(c.Equal, "equal record"))
	case deep && t.State == migrate.Copying:
		printLine(w, "%s: not compared, because a stream can be read only after its promotion", t.Topic)
	}
	if t.Problem != "" {
		printLine(w, "problem: %s: %s", t.Topic, t.Problem)
	}
}
