package main

import (
	"context"
	"errors"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// runLimit bounds what a run does besides its timed part: creating streams and reading back.
const runLimit = 10 * time.Minute

// measure runs an entry once, on servers of its own or on the warm Kafka cluster.
func (r *race) measure(ctx context.Context, e entry, round int) (_ figures, err error) {
	rate, err := r.pace(e.heat)
	if err != nil {
		return nil, err
	}
	if e.trial != ordinarySustained && e.trial != ordinaryReplay {
		if err := r.dropReplayable(); err != nil {
			return nil, err
		}
	}
	if !r.keepsKafka(e.trial) {
		if err := r.stopKafka(); err != nil {
			return nil, err
		}
	}
	// No run pays for the garbage or the unwritten pages of the one before.
	debug.FreeOSMemory()
	syscall.Sync()
	w := e.trial.workload(r.options, e.nodes, rate)
	if e.trial.isOrdinary() {
		return r.measureOrdinary(ctx, e, round, w)
	}
	if e.trial == httpStreams {
		return r.measureHTTP(ctx, e, w)
	}
	if e.entrant == bareDisk {
		return r.diskRate(ctx, w)
	}
	launched := time.Now()
	system, err := r.start(ctx, e, w)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, system.Close()) }()
	if e.ownTool {
		load := w.Loads[0]
		rate, err := system.(*nats.System).Bench(ctx, load.Producers, int(load.Size.Max), w.Duration)
		return figures{appendRate: rate}, err
	}
	r.noteSettings(e, system.Describe())
	r.sayProcesses(system.Processes()[:e.nodes])
	if e.trial == idle {
		return r.idleMemory(ctx, e, system)
	}
	ctx, cancel := context.WithTimeout(ctx, runLimit+w.Warmup+w.Duration)
	defer cancel()
	if e.trial == topicStart {
		return firstAck(ctx, system, launched)
	}
	if e.trial == creation || e.trial == topicCreation {
		return r.createRate(ctx, system, e.nodes)
	}
	if e.trial == topicJava {
		return r.javaRate(ctx, system)
	}
	return r.load(ctx, e, round, system, w)
}

// sayProcesses prints the process ids of a system that runs alone, so that it can be profiled.
func (r *race) sayProcesses(nodes []driver.Process) {
	if !r.alone && !r.peerAlone {
		return
	}
	for _, p := range nodes {
		r.say("%s is process %d", p.Name, p.PID)
	}
}

// load runs a workload. It gives figures only if every acknowledged record was verified.
func (r *race) load(ctx context.Context, e entry, round int, system driver.System, w workload.Workload) (figures, error) {
	o := runner.Options{Keep: true, Progress: r.heartbeat()} // the streams go with the servers
	switch e.trial {
	case topicFailover:
		r.killLeader(ctx, &o, system, round%partitionCount)
	case manyPartitions:
		o.BeforeVerify = func(ctx context.Context, topics []driver.Stream) error {
			return allWritten(ctx, brokersOf(system), topics)
		}
	}
	result, err := runner.Run(ctx, system, w, o)
	if result == nil {
		return nil, err
	}
	if err := r.save(e, round, result); err != nil {
		return nil, err
	}
	for _, warning := range result.Warnings {
		r.say("warning: %s", warning)
	}
	switch created := result.Loads[0].Streams; {
	case err != nil && 0 < created && created < w.Loads[0].Streams && atItsLimit(err, system.Processes()[:e.nodes]):
		return nil, &stoppedError{created, err}
	case err != nil:
		return nil, err
	case !result.Verdict.OK():
		return nil, errors.New(result.Verdict.String())
	case e.system == varve.system && result.Verdict.Refused+result.Verdict.Unknown+result.Loads[0].Missed > 0:
		return nil, errors.New("not every record was acknowledged, and figures without those would flatter Varve")
	}
	r.say("%d acknowledged, %d verified, %d unknown", result.Verdict.Acked, result.Verdict.Verified, result.Verdict.Unknown)
	return figuresOf(result), nil
}

// atItsLimit reports whether servers that still run have refused a stream or let the time
// pass. Any other failure may be the driver's or the machine's, and is no result.
func atItsLimit(err error, nodes []driver.Process) bool {
	for _, p := range nodes {
		if _, gone := usage.Resident(p.PID); gone != nil {
			return false
		}
	}
	return nats.IsLimit(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, runner.ErrStalled)
}

func figuresOf(result *runner.Result) figures {
	l := result.Loads[0]
	f := figures{
		appendRate: l.Appended.RecordsPerSecond, readRate: l.Consumed.RecordsPerSecond + l.Scanned.RecordsPerSecond,
		ackP50: l.Ack.P50.Seconds(), ackP99: l.Ack.P99.Seconds(),
		pause: l.Ack.Max.Seconds(), readP99: l.EndToEnd.P99.Seconds(),
	}
	gibibytes := float64(l.Appended.Bytes+l.Consumed.Bytes+l.Scanned.Bytes) / (1 << 30)
	for _, p := range result.Processes {
		f[memory] += float64(p.PeakMemory)
		if gibibytes > 0 { // A slow server may acknowledge nothing until the measured time is over.
			f[processor] += p.CPUSeconds / gibibytes
		}
		f[anonymous] += float64(p.PeakAnonymous)
	}
	return f
}
