package main

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/local"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// entrant is a system with its settings.
type entrant struct {
	system     string
	fsync      bool            // before each acknowledgement; else the system's default
	publishing nats.Publishing // of NATS
	ownTool    bool            // `nats bench` makes the load, in place of our runner
	viaKafka   bool            // Varve's clients use the Kafka protocol
}

var (
	varve        = entrant{system: "varve", fsync: true}
	varveKafka   = entrant{system: "varve", fsync: true, viaKafka: true}
	kafkaAlways  = entrant{system: "kafka", fsync: true}
	kafkaDefault = entrant{system: "kafka"}
	bareDisk     = entrant{system: "bare-disk"} // no system: see diskRate
	natsAlways   = entrant{system: "nats", fsync: true, publishing: nats.Async}
	natsDefault  = entrant{system: "nats", publishing: nats.Async}

	ursulaAlways   = entrant{system: "ursula", fsync: true}
	electricAlways = entrant{system: "electric", fsync: true}
)

func (e entrant) String() string {
	name := e.system + "-default"
	if e == varve || e == bareDisk {
		return e.system
	} else if e == varveKafka {
		return "varve-kafka"
	} else if e.fsync {
		name = e.system + "-always"
	}
	if e.system == "nats" && e.publishing != nats.Async {
		name += "-" + string(e.publishing)
	}
	if e.ownTool {
		name += "-bench"
	}
	return name
}

// start starts an entrant's servers for a workload.
func (r *race) start(ctx context.Context, e entry, w workload.Workload) (driver.System, error) {
	o := peers.Options{Dir: r.path("servers"), Nodes: w.Cluster.Nodes, Fsync: e.fsync}
	switch e.system {
	case "varve":
		options := local.Options{Programs: cluster.Programs{Varve: r.varve}, Dir: o.Dir, Kafka: e.viaKafka, TLS: e.trial.isOrdinary()}
		if e.trial.isKafka() {
			options.BucketDir = r.tmpfs
		}
		s, err := local.Start(ctx, options, w)
		if err == nil && e.trial.isKafka() {
			return againstKafka(s), nil
		}
		return s, err
	case "kafka":
		if e.trial.needsWarmJVM() {
			return r.warmKafka(ctx, o, e.trial.isOrdinary())
		}
		return apache.Start(ctx, o)
	case "nats":
		return nats.Start(ctx, o, e.publishing)
	}
	return nil, fmt.Errorf("there is no system %q", e.system)
}
