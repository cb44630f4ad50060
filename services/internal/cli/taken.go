package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
)

// A write to a pipe succeeds although the next program may never use the bytes. "head -3" even reads thousands of lines
// before it prints three. So a group's records count as taken once the program has read them and has gone on reading.

const (
	// takenAfter is for how long the program must keep the pipe open after it has read a record.
	takenAfter = 250 * time.Millisecond
	// takenPoll is how often the pipe is looked at, and takenPatience for how long the program may read nothing.
	takenPoll, takenPatience = 10 * time.Millisecond, time.Minute
)

var errNotTaken = errors.New("the next program has stopped reading, so the last records are not committed: " +
	"use -n to take a number of records")

// watchedOutput is standard output. If that is a pipe, it can tell what the next program has taken.
type watchedOutput struct {
	io.Writer
	pipe    *os.File // Without it, everything counts as taken when it is written.
	written atomic.Int64
}

// watchOutput watches a pipe, unless the user has said how many records to take.
func watchOutput(stdout io.Writer, limit int64) *watchedOutput {
	w := &watchedOutput{Writer: stdout}
	f, isFile := stdout.(*os.File)
	if !isFile || limit >= 0 {
		return w
	}
	if info, err := f.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		w.pipe = f
	}
	return w
}

func (w *watchedOutput) Write(data []byte) (int, error) {
	n, err := w.Writer.Write(data)
	w.written.Add(int64(n))
	return n, err
}

// pipePoller is implemented on the systems that need calls of their own for [watchedOutput.pipeState].
type pipePoller interface {
	pollPipe() (unread int64, closed bool)
}

// pipeState returns how many bytes wait in the pipe, as far as the system tells, and whether its reader has closed it.
func (w *watchedOutput) pipeState() (unread int64, closed bool) {
	if poller, ok := any(w).(pipePoller); ok {
		return poller.pollPipe()
	}
	if info, err := w.pipe.Stat(); err == nil {
		unread = info.Size()
	}
	_, err := w.pipe.Write(nil)
	return unread, err != nil
}

// closed reports whether the next program has closed the pipe.
func (w *watchedOutput) closed() bool {
	_, closed := w.pipeState()
	return closed
}

// awaitTaken waits until all that has been written is taken. Otherwise it returns [errNotTaken] or the cause of ctx.
func (w *watchedOutput) awaitTaken(ctx context.Context) error {
	if w.pipe == nil {
		return nil
	}
	wanted := w.written.Load()
	read, readAt := int64(-1), time.Now()
	for ctx.Err() == nil {
		written := w.written.Load() // This comes first, so that a concurrent write can only lower the difference.
		unread, closed := w.pipeState()
		if read < wanted && written-unread > read {
			read = written - unread
			readAt = time.Now()
		}
		switch {
		case closed, time.Since(readAt) > takenPatience:
			return errNotTaken
		case read >= wanted && time.Since(readAt) >= takenAfter:
			return nil
		}
		job.Sleep(ctx, takenPoll)
	}
	return context.Cause(ctx)
}

// takenCommitter commits the records that a member has printed into a pipe, once they are taken.
type takenCommitter struct {
	group *sdk.Group
	out   *watchedOutput

	committing sync.Mutex // It is held during a commit, so that a shard is not released before its commit has ended.

	mu      sync.Mutex
	printed map[sdk.Shard]sdk.GroupRecord // The last record of each shard, until it is committed.
}

func (c *takenCommitter) note(r *sdk.GroupRecord) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.printed == nil {
		c.printed = map[sdk.Shard]sdk.GroupRecord{}
	}
	c.printed[sdk.Shard{Stream: r.Stream, Number: r.Shard}] = *r
}

// commit commits what has been printed so far.
func (c *takenCommitter) commit(ctx context.Context) error {
	c.committing.Lock()
	defer c.committing.Unlock()
	c.mu.Lock()
	printed := maps.Clone(c.printed)
	c.mu.Unlock()
	if len(printed) == 0 {
		return nil
	}
	if err := c.out.awaitTaken(ctx); err != nil {
		return err
	}
	for shard, r := range printed {
		err := c.group.Commit(ctx, r)
		lost := errors.Is(err, sdk.ErrNotAssigned) || errors.Is(err, sdk.ErrRewound) || errors.Is(err, sdk.ErrStreamDeleted)
		if err != nil && !lost {
			return err
		}
		c.mu.Lock()
		if c.printed[shard].Offset == r.Offset {
			delete(c.printed, shard)
		}
		c.mu.Unlock()
	}
	return nil
}

// commitNow precedes the release of a shard.
func (c *takenCommitter) commitNow(ctx context.Context, warn func(error)) {
	ctx, cancel := context.WithTimeout(ctx, takenPatience)
	defer cancel()
	if err := c.commit(ctx); err != nil {
		warn(fmt.Errorf("the group delivers some records again: %w", err))
	}
}

// run commits at intervals until ctx ends, or until the next program has closed the pipe.
func (c *takenCommitter) run(ctx context.Context, warn func(error)) error {
	for {
		job.Sleep(ctx, commitInterval)
		if ctx.Err() != nil {
			return nil
		}
		bounded, cancel := context.WithTimeout(ctx, takenPatience/2) // A program that pauses does not end the command.
		err := c.commit(bounded)
		cancel()
		if errors.Is(err, errNotTaken) {
			return err
		}
		if _, failed := errors.AsType[*sdk.Error](err); failed && ctx.Err() == nil {
			warn(err)
		}
	}
}
