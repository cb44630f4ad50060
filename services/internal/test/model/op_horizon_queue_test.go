package model

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file checks that a plain restore may repeat the jobs of a queue, but skips none whose output it has lost.

const (
	lostJobOutput      = "a restore lost the output of a finished job"
	lostRedrivenOutput = "a restore lost the output of a finished redriven job"
)

// pipeline is a queue whose worker appends to another stream before it acknowledges a job.
type pipeline struct {
	scratchQueue
	output     *stream
	needs      map[string]uint64 // The tail of the output that each finished job stands for.
	redriven   string            // One of the finished jobs.
	unfinished []string
	cancelled  []string
}

// restoreBehindWorkers lets a queue finish jobs whose output is in another stream, archives only the queue, and
// restores the bucket aside.
func (r *run) restoreBehindWorkers() {
	output := r.pick(isUnfenced)
	if output == nil || r.realTime { // A call that stalls may lease jobs unnoticed.
		return
	}
	r.heal()
	snapshot := func() { r.snapshotBeforeOutput(output) }
	markSafe := oneOf(r, func() {}, snapshot, snapshot, r.outlastHorizon)
	r.restoreBehindWorkersOf(output, markSafe, oneOf(r, 0, pastRedrivenTrim))
}

// pastRedrivenTrim outlasts the time between two trims of a queue's finished redriven jobs.
const pastRedrivenTrim = 6 * time.Second

// snapshotBeforeOutput takes a snapshot, and appends once because the first append after it may be archived at once.
func (r *run) snapshotBeforeOutput(output *stream) {
	r.uncheckedSnapshot(false)
	r.write(output, 0, viaConnect, true)
}

// outlastHorizon lets the brokers record a later time before which everything is archived. No call shows that time.
func (r *run) outlastHorizon() {
	r.say("wait until the horizon may have advanced")
	time.Sleep(35 * time.Second)
}

// restoreBehindWorkersOf calls markSafe at some point, which may give the restore a state to return to.
// The worker rests for a while after its last job.
func (r *run) restoreBehindWorkersOf(output *stream, markSafe func(), rest time.Duration) {
	s := r.createScratch("let its jobs write to "+output.name, &v1.CreateStreamRequest{})
	p := &pipeline{output: output, needs: map[string]uint64{}}
	p.scratchQueue = r.newScratchQueue(s, &v1.QueueSettings{Lease: durationpb.New(time.Hour)})
	p.redriven = p.addLetter()
	steps := []func(){
		markSafe,
		func() { p.finish(p.add(0, false).values[0]) },
		func() { p.finish(p.add(time.Second, false).values[0]) },
		func() { p.cancel(p.add(0, false)) },
		func() { p.cancel(p.add(2*time.Second, false)) },
		p.leaveRunning,
	}
	r.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range steps {
		step()
	}
	p.redrive()
	p.finish(p.redriven)
	p.finish(p.add(oneOf(r, 0, 100*time.Millisecond), false).values[0])
	time.Sleep(rest)
	p.archiveQueue()
	r.say("restore into another bucket, and compare the queue with its output")
	r.inCopy(restoration{}, p.checkRestored)
	r.dropScratch(s)
}

func (p *pipeline) finish(value string) {
	receipt := p.take(value)
	p.r.write(p.output, 0, viaConnect, false)
	p.needs[value] = p.output.shards[0].tail()
	p.r.say("acknowledge %s, after its output up to %d in %s", value, p.needs[value], p.output.name)
	p.end("ack", receipt)
}

func (p *pipeline) cancel(w *write) {
	p.r.say("cancel %s", w.values[0])
	offset := uint64(slices.Index(p.s.shards[0].records, w.values[0]))
	got := call[v1.CancelJobResponse](p.r, &v1.CancelJobRequest{Stream: p.s.name, Group: scratchGroup, Offset: offset}).GetJob()
	if got.GetState() != v1.JobState_JOB_STATE_CANCELLED {
		fail("the job %s is {%v} after its cancellation", w.values[0], got)
	}
	p.cancelled = append(p.cancelled, w.values[0])
}

func (p *pipeline) leaveRunning() {
	value := p.add(0, false).values[0]
	p.r.say("leave %s running", value)
	p.take(value)
	p.unfinished = append(p.unfinished, value)
}

// archiveQueue puts all of the queue's progress into the bucket. A dead letter archives the shard of the letters,
// a redrive that of the redriven jobs, and an append that of the stream.
func (p *pipeline) archiveQueue() {
	p.unfinished = append(p.unfinished, p.addLetter())
	p.redrive()
	p.unfinished = append(p.unfinished, p.add(oneOf(p.r, 0, time.Second), true).values[0])
}

func (p *pipeline) checkRestored(copied *run) {
	var restored uint64
	if end, reason := try[v1.CheckTailResponse](copied, &v1.CheckTailRequest{Stream: p.output.name}, v1.Reason_REASON_NOT_FOUND); reason == accepted {
		restored = end.GetTail()
	}
	delivered := scratchQueue{copied, p.s, p.ids}.drain()
	for _, value := range p.cancelled {
		if slices.Contains(delivered, value) {
			fail("the restored queue delivers the cancelled job %s", value)
		}
	}
	for _, value := range p.unfinished {
		if !slices.Contains(delivered, value) {
			fail("the restored queue skips the unfinished job %s, and delivers only %v", value, delivered)
		}
	}
	for _, value := range sortedKeys(p.needs) {
		if p.needs[value] <= restored {
			continue
		}
		situation := lostJobOutput
		if value == p.redriven {
			situation = lostRedrivenOutput
		}
		copied.called[situation] = true
		if !slices.Contains(delivered, value) {
			fail("the restored queue skips %s (redriven: %t), which stands for the output up to %d, but that ends at %d",
				value, value == p.redriven, p.needs[value], restored)
		}
	}
}

func TestPlainRestoreRepeatsTheJobsWhoseOutputIsLost(t *testing.T) {
	const defaults = 20 // With this seed, the brokers archive a shard only after minutes.
	for name, markSafe := range map[string]func(*run, *stream){
		"from the start":  func(*run, *stream) {},
		"from a snapshot": (*run).snapshotBeforeOutput,
	} {
		t.Run(name, func(t *testing.T) {
			do := func(r *run) {
				r.ensureNamespace("default")
				output := r.createIn("default", false)
				r.restoreBehindWorkersOf(output, func() { markSafe(r, output) }, pastRedrivenTrim)
			}
			// A shared object would take the output along with the queue's shards.
			h := history{seed: defaults, flags: []string{"--shared-below=0"}, steps: []step{{do, 1}}}
			mustReach(t, h, lostJobOutput, lostRedrivenOutput)
		})
	}
}
