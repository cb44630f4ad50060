package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/record"
)

const (
	outputBuffer  = 256 << 10
	flushInterval = 20 * time.Millisecond // of a read that waits for new records
	// outputGrace is how long an interrupted read waits for the reader of its output.
	outputGrace = 2 * time.Second
)

// errLimitReached ends a read that has printed the records of its --limit.
var errLimitReached = errors.New("the limit is reached")

// printed says which records have been printed.
type printed struct {
	transferred
	last sdk.Position // after the last record, and after any aborted or purged ones that follow it
	next []uint64     // by shard, the offset after its last record; 0 if it had none
}

// recordOutput buffers records and writes them to standard output. Several reads can share it.
type recordOutput struct {
	w         io.Writer
	encoder   record.Encoder
	labels    *palette // if not nil, each record is preceded by the name of its stream
	limit     int64    // negative for none
	ctx       context.Context
	writing   context.Context // ends outputGrace after ctx
	abandon   context.CancelCauseFunc
	pipeBroke chan os.Signal
	flushing  sync.WaitGroup

	mu       sync.Mutex // guards the fields below and is held during a write
	buffer   []byte
	buffered printed // includes the buffer
	err      error   // of a write; nothing is written after it

	writtenMu sync.Mutex // is taken after mu
	written   printed
}

// newRecordOutput returns an output that must be closed. If live, records are written promptly.
func newRecordOutput(ctx context.Context, w io.Writer, encoder record.Encoder, limit int64, live bool) *recordOutput {
	o := &recordOutput{w: w, encoder: encoder, limit: limit, ctx: ctx, pipeBroke: make(chan os.Signal, 1)}
	o.writing, o.abandon = withGrace(ctx, outputGrace)
	signal.Notify(o.pipeBroke, syscall.SIGPIPE)
	if live {
		o.flushing.Go(func() {
			ticker := time.NewTicker(flushInterval)
			defer ticker.Stop()
			for {
				select {
				case <-ticker.C:
					_ = o.flush() // The next print or flush returns the same error.
				case <-o.writing.Done():
					return
				}
			}
		})
	}
	return o
}

// copy prints the records of a stream as they arrive. It does not flush.
func (o *recordOutput) copy(stream string, records iter.Seq2[sdk.Record, error]) (err error) {
	label := ""
	if o.labels != nil {
		label = o.labels.green(escape(stream)) + o.labels.dim(" | ")
	}
	current := new(sdk.Record) // One allocation serves all records.
	for *current, err = range records {
		if err == nil {
			err = o.print(stream, label, current)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *recordOutput) print(stream, label string, r *sdk.Record) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := &o.buffered
	if o.err != nil {
		return o.err
	} else if int64(b.records) == o.limit {
		return errLimitReached
	}
	buffer, err := o.encoder.Append(append(o.buffer, label...), stream, r)
	if err != nil {
		return err
	}
	for len(b.next) <= int(r.Shard) {
		b.next = append(b.next, 0)
	}
	o.buffer, b.next[r.Shard] = buffer, r.Offset+1
	b.last.Shard, b.last.Offset, b.last.Incarnation, b.last.Lineage = r.Shard, r.Offset+1, r.Incarnation, r.Lineage
	b.records++
	b.bytes += uint64(len(r.Key) + len(r.Value))
	if int64(b.records) == o.limit {
		return errLimitReached
	} else if len(o.buffer) >= outputBuffer {
		return o.flushLocked()
	}
	return nil
}

// advance notes that every record before a position has been printed.
func (o *recordOutput) advance(next sdk.Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.buffered.last = next
}

func (o *recordOutput) flush() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.flushLocked()
}

func (o *recordOutput) flushLocked() error {
	if o.err == nil && len(o.buffer) > 0 {
		o.err = o.write(o.buffer)
	}
	if o.err != nil {
		return o.err
	}
	o.buffer = o.buffer[:0]
	o.writtenMu.Lock()
	defer o.writtenMu.Unlock()
	next := append(o.written.next[:0], o.buffered.next...)
	o.written = o.buffered
	o.written.next = next
	return nil
}

// write writes in a goroutine, because a write to a full pipe cannot be cancelled. An abandoned
// write ends with the process.
func (o *recordOutput) write(data []byte) error {
	done := make(chan error, 1)
	go func() {
		_, err := o.w.Write(data)
		if errors.Is(err, syscall.EPIPE) {
			// Ctrl-C also ends the reader of the pipe, and must still be reported. Without such a
			// signal, a second write ends the process by SIGPIPE, as is usual in a pipeline.
			select {
			case <-o.ctx.Done():
			case <-time.After(signalDelay):
				signal.Stop(o.pipeBroke)
				_, _ = o.w.Write(data)
			}
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-o.writing.Done():
		return context.Cause(o.writing)
	}
}

// state returns the records that have been written completely.
func (o *recordOutput) state() printed {
	o.writtenMu.Lock()
	defer o.writtenMu.Unlock()
	p := o.written
	p.next = slices.Clone(p.next)
	return p
}

// close writes the rest of the buffer and returns the error of any write.
func (o *recordOutput) close() error {
	err := o.flush()
	o.abandon(nil)
	o.flushing.Wait()
	signal.Stop(o.pipeBroke)
	return err
}

// positions describes where a read of one stream would continue.
func (p printed) positions() string {
	var list []string
	for shard, next := range p.next {
		if next > 0 {
			list = append(list, fmt.Sprintf("%d in shard %d", next, shard))
		}
	}
	if len(list) == 0 {
		return ""
	}
	return "; the next offset is " + strings.Join(list, ", ")
}
