package meta

import "fmt"

// ProducerFenced says that a newer epoch of a producer has written. It is an
// [ErrProducerFence].
type ProducerFenced struct {
	Producer       int64
	Epoch, Current int16 // the epoch that was sent, and the one that the shard knows
}

func (e *ProducerFenced) Error() string {
	return fmt.Sprintf("producer %d epoch %d: epoch %d took its place; stop, or begin a new session", e.Producer, e.Epoch, e.Current)
}

// Unwrap returns [ErrProducerFence].
func (e *ProducerFenced) Unwrap() error { return ErrProducerFence }
