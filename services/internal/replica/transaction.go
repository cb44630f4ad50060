package replica

import (
	"bytes"
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// This file has what a state says of transactions. propose_transaction.go decides which entries are appended.

// applyTransactions folds an entry whose other effects the point has already.
func (p *point) applyTransactions(it *item) {
	switch {
	case it.kind == entry.Transaction:
		p.transactions = p.transactions.With(it.cmd.transaction, it.lsn, p.next)
	case p.transactions == nil:
	case it.kind == entry.Batch:
		p.transactions = p.transactions.WithBatch(it.batch.producer, it.offset, p.next)
	case it.kind == entry.Trim:
		p.transactions = p.transactions.Trimmed(p.start)
	}
}

// Transactions returns the state of transactions, which may be nil.
func (s *State) Transactions() *participant.State { return s.transactions }

// Transactions returns the state of transactions at the commit mark, which may be nil.
func (d *Durable) Transactions() *participant.State { return d.state.transactions }

// TransactionsAtEnd is [Durable.Transactions] at the end of the log.
func (d *Durable) TransactionsAtEnd() *participant.State { return d.tail.transactions }

func hasVersion(state []byte, version uint16) bool {
	return bytes.HasPrefix(state, binary.LittleEndian.AppendUint16([]byte(stateMagic), version))
}

// DecodeTransactions is [State.Transactions] for an encoded state.
func DecodeTransactions(state []byte) (*participant.State, error) {
	if !hasVersion(state, withTransactions) {
		return nil, nil
	}
	s, err := DecodeState(state)
	return s.transactions, err
}

// DetachEncoded applies [participant.State.Detached] to an encoded state.
func DetachEncoded(state []byte) ([]byte, error) {
	if !hasVersion(state, withTransactions) {
		return state, nil
	}
	s, err := DecodeState(state)
	if err != nil {
		return nil, err
	}
	s.transactions = s.transactions.Detached()
	return s.Encode(), nil
}

// Producer is what a shard remembers of a producer.
type Producer struct {
	participant.Producer
	LastSequence int32
	LastTime     meta.Micros
	Transaction  *participant.Open // Nil unless one is open.
}

// Producers returns the producers at the commit mark.
func (d *Durable) Producers() (all []Producer) {
	for _, c := range d.state.table.clients {
		last := c.batches[len(c.batches)-1]
		all = append(all, Producer{participant.Producer{ID: c.id, Epoch: c.epoch}, seqAfter(last.seq, last.count-1), last.time, d.Transactions().Of(c.id)})
	}
	return all
}
