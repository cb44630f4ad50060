package quota

import "github.com/varve-io/varve/services/internal/base/limit/fill"

// Survey adds the quotas on what accumulates, as last measured. It starts the measurements that are due.
func (r *Registry) Survey(s *fill.Survey) {
	for namespace, t := range *r.tenants.Load() {
		t.refresh()
		usage := t.Usage()
		for _, resource := range []Resource{StoredBytes, Streams, Shards, Queues, Names} {
			fill.Add(s, fill.Quota, namespace+" ("+resource.String()+")", int64(usage[resource].Current), int64(t.Limit(resource)))
		}
	}
}
