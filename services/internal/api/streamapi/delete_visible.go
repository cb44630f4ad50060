package streamapi

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
)

// keepVisible removes the streams that the caller may not list from lists of full names.
func (s Streams) keepVisible(ctx context.Context, by api.Caller, lists ...*[]string) error {
	for _, list := range lists {
		var visible []string
		for _, full := range *list {
			namespace, name, _ := strings.Cut(full, "/")
			ranges, err := api.VisibleRanges(ctx, s.core, by, catalog.NameRange{Namespace: namespace, Prefix: name, Exact: true})
			if err != nil {
				return err
			}
			if len(ranges) > 0 {
				visible = append(visible, full)
			}
		}
		*list = visible
	}
	return nil
}
