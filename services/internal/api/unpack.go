package api

import (
	"bytes"
	"context"
	"runtime"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/recompress"
)

// BatchCodec is a codec that bounds how many batches are decompressed at once. A batch of a few
// hundred bytes can expand to batch.MaxRaw. The work waits for nothing, so more slots than
// processors would gain nothing.
type BatchCodec struct {
	batch.Codec
	// Compressor is used while a slot is held.
	Compressor recompress.Compressor

	slots  chan struct{}
	memory *memory.Account // It is charged the largest size for each slot that is taken.
}

// NewBatchCodec returns a codec that charges the accounts, which may be nil.
func NewBatchCodec(accounts *memory.Controller) *BatchCodec {
	return &BatchCodec{slots: make(chan struct{}, max(2, runtime.GOMAXPROCS(0))), memory: accounts.Account(memory.Decompression)}
}

// Enter takes a slot if the batch is compressed, and reports whether it did. The caller then
// calls [BatchCodec.Leave].
func (c *BatchCodec) Enter(data []byte) bool {
	info, _ := batch.Parse(data)
	if info.Compression == batch.None {
		return false
	}
	c.TakeSlot()
	return true
}

// TakeSlot waits for a slot and its memory. The caller then calls [BatchCodec.Leave].
func (c *BatchCodec) TakeSlot() {
	c.slots <- struct{}{}
	_ = c.memory.Take(context.Background(), batch.MaxRaw) // It fails only if the context ends.
}

// TryTakeSlot is [BatchCodec.TakeSlot] that does not wait. It reports whether it took a slot.
func (c *BatchCodec) TryTakeSlot() bool {
	select {
	case c.slots <- struct{}{}:
	default:
		return false
	}
	if !c.memory.TryTake(batch.MaxRaw) {
		<-c.slots
		return false
	}
	return true
}

// Leave gives back a slot and its memory.
func (c *BatchCodec) Leave() {
	c.memory.Add(-batch.MaxRaw)
	<-c.slots
}

// ValidateAppend is [batch.Codec.ValidateAppend] within the bound.
func (c *BatchCodec) ValidateAppend(data []byte, maxValue int) (batch.Info, error) {
	if c.Enter(data) {
		defer c.Leave()
	}
	return c.Codec.ValidateAppend(data, maxValue)
}

// Detach copies the bytes of a record, so that it does not keep its whole batch in memory.
func Detach(r *batch.Record) {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
}

// Views is [batch.Codec.Views] within the bound.
func (c *BatchCodec) Views(data []byte, each func(*batch.View) bool) error {
	if c.Enter(data) {
		defer c.Leave()
	}
	return c.Codec.Views(data, each)
}
