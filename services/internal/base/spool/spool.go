package spool

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
)

const (
	// runBytes is about how much memory the values of one run take. Each counts as valueBytes at least.
	runBytes, valueBytes = 8 << 20, 512
	// keptBytes is up to which size the encoded runs need no file.
	keptBytes = 1 << 20
)

// Sorter returns values in order, and equal ones as they were added. It is safe for concurrent use.
type Sorter[T any] struct {
	dir     string
	compare func(a, b *T) int

	mu        sync.Mutex
	held      []*T
	heldBytes int
	runs      []*io.SectionReader
	kept      int
	file      *os.File
	fileSize  int64
	err       error
}

// New returns a sorter whose file is in dir, or else in the system's temporary directory. If neither is
// writable, the runs stay in memory.
func New[T any](dir string, compare func(a, b *T) int) *Sorter[T] {
	return &Sorter[T]{dir: dir, compare: compare}
}

// Close frees the file.
func (s *Sorter[T]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		_ = s.file.Close() // Nothing in it is needed any more.
	}
}

// Add adds a value, which must not change afterwards. Extra is the size of what it refers to, if that may be large.
// The next read reports a failure.
func (s *Sorter[T]) Add(v *T, extra int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = append(s.held, v)
	if s.heldBytes += valueBytes + extra; s.heldBytes >= runBytes {
		s.endRun()
	}
}

func (s *Sorter[T]) endRun() {
	if s.err == nil && len(s.held) > 0 {
		s.err = s.writeRun()
	}
	s.held, s.heldBytes = nil, 0
}

func (s *Sorter[T]) writeRun() error {
	slices.SortStableFunc(s.held, s.compare)
	var run bytes.Buffer
	encoder := gob.NewEncoder(&run)
	for _, v := range s.held {
		if err := encoder.Encode(v); err != nil {
			return err
		}
	}
	size := int64(run.Len())
	if s.kept+run.Len() <= keptBytes || !s.openFile() {
		s.runs, s.kept = append(s.runs, io.NewSectionReader(bytes.NewReader(run.Bytes()), 0, size)), s.kept+run.Len()
		return nil
	}
	if _, err := run.WriteTo(s.file); err != nil {
		return fmt.Errorf("sorting in a temporary file: %w", err)
	}
	s.runs, s.fileSize = append(s.runs, io.NewSectionReader(s.file, s.fileSize, size)), s.fileSize+size
	return nil
}

func (s *Sorter[T]) openFile() bool {
	for _, dir := range []string{s.dir, ""} {
		if s.file != nil {
			break
		}
		if file, err := os.CreateTemp(dir, "varve-sort-"); err == nil {
			s.file = file
			_ = os.Remove(file.Name())
		}
	}
	return s.file != nil
}

// head is the next value of a run.
type head[T any] struct {
	value   *T
	run     int
	decoder *gob.Decoder
}

// Each passes on a copy of each value that was added before the call, until visit fails. It can be repeated.
func (s *Sorter[T]) Each(visit func(*T) error) error {
	s.mu.Lock()
	s.endRun()
	runs, err := s.runs, s.err
	s.mu.Unlock()
	var heads []head[T] // The smallest is last.
	advance := func(h head[T]) error {
		h.value = new(T)
		if err := h.decoder.Decode(h.value); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("sorting in a temporary file: %w", err)
		}
		i, _ := slices.BinarySearchFunc(heads, h, func(a, b head[T]) int { return cmp.Or(s.compare(b.value, a.value), b.run-a.run) })
		heads = slices.Insert(heads, i, h)
		return nil
	}
	for i := 0; i < len(runs) && err == nil; i++ {
		err = advance(head[T]{run: i, decoder: gob.NewDecoder(bufio.NewReader(io.NewSectionReader(runs[i].Outer())))})
	}
	for len(heads) > 0 && err == nil {
		h := heads[len(heads)-1]
		heads = heads[:len(heads)-1]
		if err = visit(h.value); err == nil {
			err = advance(h)
		}
	}
	return err
}

// Batches is [Sorter.Each] for about size values at a time. Equal values are in the same batch.
func (s *Sorter[T]) Batches(size int, visit func([]*T) error) error {
	var batch []*T
	err := s.Each(func(v *T) (err error) {
		if len(batch) >= size && s.compare(batch[len(batch)-1], v) != 0 {
			err, batch = visit(batch), nil
		}
		batch = append(batch, v)
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch)
}
