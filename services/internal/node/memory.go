package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

// newMemory returns the controller of the node's memory, and registers the metrics of its accounts.
func (n *Node) newMemory() *memory.Controller {
	controller := memory.NewController(n.opts.Config.MemoryTable())
	controller.Each(func(use memory.Use, account *memory.Account) {
		if use == memory.Runtime || use == memory.Garbage || use == memory.Shards {
			return // Nothing is charged to these.
		}
		n.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "varve_memory_charged_bytes", Help: "The memory that is charged to each use.", ConstLabels: prometheus.Labels{"use": use.String()},
		}, func() float64 { return float64(account.Used()) }))
	})
	return controller
}
