package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/record"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// maxSkipWarnings bounds the warnings about single lines that --skip-invalid prints.
const maxSkipWarnings = 100

// appendInput reads the records of an append from standard input.
//
// It reads in a goroutine, because a read of standard input cannot be cancelled. After stop, that
// goroutine changes nothing, and it ends with the process.
type appendInput struct {
	decoder     *record.Decoder
	source      inputSource
	size        int64 // of the input if it is a file, or 0
	meter       *meter
	skipInvalid bool
	bytes       atomic.Uint64 // of the keys and values that were accepted

	stopped  atomic.Bool
	handling sync.Mutex // is held while a line is handled, and guards the fields below
	taken    uint64     // valid records that were read
	skipped  uint64     // invalid lines
	line     int        // the last line that was taken or skipped
}

// pipeBlock is the smallest block in which programs that buffer their output write to a pipe.
const pipeBlock = 4 << 10

// inputSource counts the bytes of the input, and tells its end from an interruption.
//
// Ctrl-C also ends the program that writes the input, usually in the middle of a line, and the end
// of the input can arrive just before the signal. That part of a line must not be stored.
type inputSource struct {
	io.Reader
	ctx    context.Context
	isPipe bool
	last   byte
	n      atomic.Int64
}

func (s *inputSource) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	total := s.n.Add(int64(n))
	if n > 0 {
		s.last = p[n-1]
	}
	if err == io.EOF {
		if s.isPipe && s.last != '\n' && total >= pipeBlock {
			job.Sleep(s.ctx, signalDelay)
		}
		err = cmp.Or(context.Cause(s.ctx), err)
	}
	return n, err
}

func newAppendInput(ctx context.Context, r io.Reader, o record.DecodeOptions, m *meter, skipInvalid bool) *appendInput {
	in := &appendInput{source: inputSource{Reader: r, ctx: ctx, isPipe: isPipe(r)}, meter: m, skipInvalid: skipInvalid}
	if file, ok := r.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			in.size = info.Size()
		}
	}
	o.Warn = func(message string) { m.warnf("%s", message) }
	in.decoder = record.NewDecoder(&in.source, o)
	return in
}

// feed passes each valid record to take, until the input ends, a line fails or ctx ends. take may
// return a [*record.LineError] for a record that is invalid. The context work bounds the handling
// of a line; feed waits for that before it returns.
func (in *appendInput) feed(ctx, work context.Context, limit *valueLimit, take func(*sdk.Record) error) error {
	ended := make(chan error, 1)
	go func() {
		var r sdk.Record
		var err error
		for err == nil {
			err = in.decoder.Next(&r)
			in.handling.Lock()
			if in.stopped.Load() {
				err = context.Canceled
			} else {
				err = in.handle(work, &r, err, limit, take)
			}
			in.handling.Unlock()
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == io.EOF {
			return nil
		}
		return err
	case <-ctx.Done():
	case <-work.Done():
	}
	in.stopped.Store(true)
	in.handling.Lock()
	defer in.handling.Unlock()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return context.Cause(work)
}

// handle processes one result of the decoder.
func (in *appendInput) handle(ctx context.Context, r *sdk.Record, err error, limit *valueLimit, take func(*sdk.Record) error) error {
	switch {
	case err == nil:
		if len(r.Value) > smallestValueLimit {
			err = in.invalid(limit.check(ctx, len(r.Value)))
		}
		if err == nil {
			in.taken++
			if err = take(r); err == nil {
				in.line = in.decoder.Line()
				in.bytes.Add(uint64(len(r.Key) + len(r.Value)))
				return nil
			}
			if isInvalidLine(err) {
				in.taken--
			}
		}
	case errors.Is(err, record.ErrTooLong):
		err = in.invalid(limit.exceeded(ctx))
	}
	if !in.skipInvalid || !isInvalidLine(err) {
		return err
	}
	in.line = in.decoder.Line()
	if in.skipped++; in.skipped <= maxSkipWarnings {
		in.meter.warnf("skipped %v", err)
	} else if in.skipped == maxSkipWarnings+1 {
		in.meter.warnf("more invalid lines follow; they are only counted")
	}
	return nil
}

// invalid attributes an error to the current line. It returns nil for nil.
func (in *appendInput) invalid(err error) error {
	if err == nil {
		return nil
	}
	return &record.LineError{Line: in.decoder.Line(), Err: err}
}

func isInvalidLine(err error) bool {
	_, invalid := errors.AsType[*record.LineError](err)
	return invalid
}

const (
	// smallestValueLimit is the lowest max-record-bytes that a stream can have.
	smallestValueLimit = 1 << 10
	// largestValue is the longest value that fits into a batch, with room for the framing.
	largestValue = batch.MaxBatch - 256
	// limitTimeout bounds the request for a stream's limit. Appends do not need the catalog, so
	// they continue without the answer, and the server enforces the limit.
	limitTimeout = 5 * time.Second
)

// valueLimit checks values against a stream's max-record-bytes before they are sent, because the
// server would refuse the whole batch. The limit is requested only when a value may exceed it.
// The zero value knows no limit.
type valueLimit struct {
	client *sdk.Client
	stream string
	open   func(context.Context) error // if not nil, creates the stream as the first append would
	bytes  int                         // 0 if unknown
	asked  time.Time
}

// check returns an error if a value is too long. Before it refuses a value, it renews a limit
// that is older than a second, so that a running command notices a raised limit.
func (l *valueLimit) check(ctx context.Context, size int) error {
	if l.asked.IsZero() || l.bytes > 0 && size > l.bytes {
		l.renew(ctx)
	}
	switch {
	case l.bytes == 0 || size <= l.bytes:
		return nil
	case size > largestValue:
		return l.exceeded(ctx)
	}
	enough := 2 * smallestValueLimit
	for enough < size {
		enough *= 2
	}
	return fmt.Errorf("the value has %s, but the limit of %s is %s (to raise it, run \"varve stream update %s --max-record-bytes %s\")",
		unit.Count(size, "byte"), l.stream, unit.Size(l.bytes), l.stream, unit.Size(enough))
}

// exceeded returns the error for a value that is too long for any stream.
func (l *valueLimit) exceeded(ctx context.Context) error {
	if l.renew(ctx); l.bytes == 0 {
		return fmt.Errorf("the value is longer than %s, the highest --max-record-bytes of any stream: split it into smaller records", unit.Size(batch.MaxBatch))
	}
	return fmt.Errorf("the value is too long: the limit of %s is %s, and \"varve stream update --max-record-bytes\" cannot raise it far enough; split the value into smaller records",
		l.stream, unit.Size(l.bytes))
}

func (l *valueLimit) renew(ctx context.Context) {
	if l.client == nil || time.Since(l.asked) < time.Second {
		return
	}
	defer func() { l.asked = time.Now() }()
	if l.open != nil && l.open(ctx) != nil {
		return // The append reports the same error.
	}
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	if s, err := l.client.GetStream(ctx, l.stream); err == nil {
		l.bytes = int(s.GetEffective().GetMaxRecordBytes())
	}
}
