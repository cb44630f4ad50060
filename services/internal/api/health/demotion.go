package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// addDemotions names each demoted broker and the part at fault. One that is recovering is no problem,
// because it leads again as soon as another broker stops.
func (c *Cluster) addDemotions(v fitness.Verdict, registered []catalog.BrokerRow) {
	for _, id := range slices.Sorted(maps.Keys(v)) {
		s := v[id]
		i := slices.IndexFunc(registered, func(b catalog.BrokerRow) bool { return b.ID == id })
		switch {
		case !s.Demoted():
		case i >= 0 && registered[i].Boot != s.Boot: // It has restarted.
		case i < 0 && !s.Impaired(): // It is only down.
		case s.State == fitness.Recovering:
			c.Notices = append(c.Notices, fmt.Sprintf("broker %s: its %s works again, and it leads again when that has lasted %v", id, partName(s.Part), s.Hold))
		case s.State == fitness.Cut:
			p := problem.New(problem.LinkCut, "broker %s is demoted because %s: check the network between them", id, s.Detail)
			c.Problems = append(c.Problems, p.Of(string(id)))
		default:
			p := problem.New(problem.BrokerDemoted, "broker %s is demoted because its %s is %s: %s", id, partName(s.Part), s.State, s.Detail)
			c.Problems = append(c.Problems, p.Of(string(id)))
		}
	}
}

// demotionReasons says why a demoted broker is not ready. It leaves out the detail, which may name internal addresses.
func demotionReasons(f *fitness.Monitor) []string {
	own := f.Own()
	if !f.Sidelined() {
		return nil
	}
	return []string{fmt.Sprintf("the broker is demoted because its %s is %s", partName(own.Part), own.State)}
}

func partName(p fitness.Part) string {
	if p == fitness.Bucket || p == fitness.Catalog {
		return "access to the " + string(p)
	}
	return string(p)
}
