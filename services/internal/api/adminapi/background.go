package adminapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// jobsWait bounds the calls to the other brokers and to the catalog, which all run at the same time.
const jobsWait = 2 * time.Second

// Background holds the operations that report the background jobs of brokers.
type Background struct{ *state }

// BackgroundPeers is the part of [Peers] that [Background] uses.
type BackgroundPeers interface {
	// BrokerJobs calls [Background.Own] on another broker.
	BrokerJobs(ctx context.Context, of api.Registration) (JobReport, error)
}

// JobReport is the status of one broker's jobs at one time.
type JobReport struct {
	Time time.Time    // By the clock that gave the jobs their times.
	Jobs []job.Status // Sorted by name.
}

// ReportState says whether a broker has reported its jobs.
type ReportState int

// The states of a report.
const (
	Reported   ReportState = iota + 1
	NoAnswer               // The broker is registered, but the call failed or took too long.
	BrokerDown             // The broker is not registered, and was not asked.
)

// BrokerJobs is the report of one broker, or the reason why there is none.
type BrokerJobs struct {
	Broker  meta.BrokerID
	State   ReportState
	Unknown string // Why the report is empty, unless the state is Reported.
	Report  JobReport
}

// List returns the jobs of all brokers, sorted by broker. It also works without the catalog, which
// only adds the brokers that are down.
func (b Background) List(ctx context.Context, by api.Caller) ([]BrokerJobs, error) {
	if err := b.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, jobsWait)
	defer cancel()
	self := b.core.Self().Broker
	others := slices.Clone(b.broker.Registry().All())
	others = slices.DeleteFunc(others, func(r api.Registration) bool { return r.ID == self })

	var calls api.Workers
	all := make([]BrokerJobs, len(others))
	for i, other := range others {
		calls.Go(func() error {
			all[i] = b.askForJobs(ctx, other)
			return nil
		})
	}
	holders, err := b.catalog.Shards().Holders(ctx)
	if err != nil {
		holders = nil // The jobs matter most during an outage, so the call does not fail.
	}
	_ = calls.Wait() // No call returns an error.

	all = append(all, BrokerJobs{Broker: self, State: Reported, Report: b.ownReport()})
	for _, id := range holders {
		listed := slices.ContainsFunc(all, func(j BrokerJobs) bool { return j.Broker == id })
		if !listed {
			all = append(all, BrokerJobs{Broker: id, State: BrokerDown, Unknown: "it is down"})
		}
	}
	slices.SortFunc(all, func(x, y BrokerJobs) int { return cmp.Compare(x.Broker, y.Broker) })
	return all, nil
}

func (b Background) askForJobs(ctx context.Context, of api.Registration) BrokerJobs {
	report, err := b.opts.Peers.BrokerJobs(ctx, of)
	switch {
	case err == nil:
		return BrokerJobs{Broker: of.ID, State: Reported, Report: report}
	case ctx.Err() != nil:
		return BrokerJobs{Broker: of.ID, State: NoAnswer, Unknown: "it did not answer within " + unit.Duration(jobsWait)}
	default:
		return BrokerJobs{Broker: of.ID, State: NoAnswer, Unknown: api.Clip(fmt.Sprintf("it did not answer: %v", err))}
	}
}

// Own returns this broker's jobs to another broker.
func (b Background) Own(ctx context.Context, by api.Caller) (JobReport, error) {
	if err := b.core.RequireBroker(ctx, by); err != nil {
		return JobReport{}, err
	}
	return b.ownReport(), nil
}

func (b Background) ownReport() JobReport {
	jobs := b.opts.Jobs.Statuses()
	for i := range jobs {
		// One error that is not valid UTF-8 would make the whole response impossible to encode.
		jobs[i].LastError = api.Clip(jobs[i].LastError)
	}
	return JobReport{Time: time.Now(), Jobs: jobs} // Package job does not use Options.Now.
}
