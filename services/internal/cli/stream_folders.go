package cli

import (
	"context"
	"fmt"
	"iter"

	"github.com/varve-io/varve/sdk"
)

// listEntries yields the lines of "stream list". With folders, a folder stands for the streams in it.
func listEntries(ctx context.Context, c *sdk.Client, namespace, prefix string, folders bool) iter.Seq2[*sdk.FolderStatsEntry, error] {
	if folders {
		if namespace != "" {
			prefix = namespace + "/" + prefix
		}
		return c.ListFolderStats(ctx, prefix)
	}
	return func(yield func(*sdk.FolderStatsEntry, error) bool) {
		for st, err := range c.ListStreamStats(ctx, namespace, prefix) {
			if !yield(&sdk.FolderStatsEntry{Name: st.GetStream().GetName(), Stats: st}, err) {
				return
			}
		}
	}
}

// addEntry prints a stream or a folder.
func (t *streamTable) addEntry(entry *sdk.FolderStatsEntry) (err error) {
	if entry.GetStats() != nil {
		return t.add(entry.GetStats())
	}
	switch {
	case t.json:
		err = printJSON(t.w, map[string]string{"folder": entry.GetName()})
	case t.terminal:
		t.beginRow()
		_, err = fmt.Fprintf(t.w, "%s\t-\t-\t-\t-\t-\t-\n", escape(entry.GetName()))
	default:
		_, err = fmt.Fprintf(t.w, "%s\tfolder\n", escape(entry.GetName()))
	}
	if err != nil {
		return err
	}
	return t.endRow()
}
