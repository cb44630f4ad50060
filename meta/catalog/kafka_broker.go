package catalog

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	dirKafkaBrokers        = "kafka-brokers/"
	kafkaLevel      uint16 = 2
)

// KafkaBrokers gives each broker the number by which Kafka clients know it. A number is never given to another broker.
type KafkaBrokers struct{ c *Catalog }

// KafkaBroker is the number by which Kafka clients know a broker, and the address at which one
// start of that broker serves them. The row outlives the registration, so the number never changes.
type KafkaBroker struct {
	Number int32          `json:"number"`
	Broker meta.BrokerID  `json:"broker"`
	Boot   meta.BootNonce `json:"boot"`
	Host   string         `json:"host"`
	Port   uint16         `json:"port"`
}

type kafkaBrokerWire struct {
	Level uint16 `json:"level"`
	KafkaBroker
}

func (b KafkaBroker) key() string { return dirKafkaBrokers + meta.Hex(uint64(b.Number)) }

func encodeKafkaBroker(b KafkaBroker) []byte { return encode(kafkaBrokerWire{kafkaLevel, b}) }

func decodeKafkaBroker(kv kvstore.KeyValue) (KafkaBroker, error) {
	w, err := decode(kv, kafkaLevel, func(w *kafkaBrokerWire) uint16 { return w.Level })
	if err == nil && (w.Level != kafkaLevel || w.Number < 0 || w.key() != kv.Key) {
		err = misplaced(kv, "Kafka broker "+strconv.Itoa(int(w.Number)))
	}
	return w.KafkaBroker, err
}

// List lists, by number, the brokers that have served Kafka clients at some time.
func (x KafkaBrokers) List(ctx context.Context) (rows []KafkaBroker, _ error) {
	items, _, err := readAll(ctx, x.c.kv, dirKafkaBrokers)
	for i := 0; err == nil && i < len(items); i++ {
		err = push(&rows, items[i], decodeKafkaBroker)
	}
	return rows, err
}

// Announce stores the address of a broker and returns its row. It ignores b.Number: a
// broker keeps the number that it has, and a new one gets a number that no other has had.
func (x KafkaBrokers) Announce(ctx context.Context, b KafkaBroker) (KafkaBroker, error) {
	if err := b.Broker.Validate(); err != nil {
		return b, err
	}
	return change(ctx, x.c, "announce the Kafka address of broker "+string(b.Broker), func() (KafkaBroker, error) {
		rows, err := x.List(ctx)
		if err != nil {
			return b, err
		}
		var guard []kvstore.Compare
		if i := slices.IndexFunc(rows, func(r KafkaBroker) bool { return r.Broker == b.Broker }); i >= 0 {
			b.Number = rows[i].Number
			guard = []kvstore.Compare{{Kind: kvstore.CompareValue, Key: b.key(), Value: encodeKafkaBroker(rows[i])}}
		} else {
			b.Number = freeNumber(b.Broker, rows)
			guard = kvstore.Unchanged(b.key(), 0, nil)
		}
		r, err := x.c.commit(ctx, kvstore.Transaction{If: guard, Then: []kvstore.Op{{Key: b.key(), Value: encodeKafkaBroker(b)}}})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return b, err
	})
}

// freeNumber returns the number at the end of a broker's name if it is free, and otherwise the
// lowest free one from 1.
func freeNumber(name meta.BrokerID, rows []KafkaBroker) int32 {
	taken := map[int32]bool{}
	for _, r := range rows {
		taken[r.Number] = true
	}
	digits := name[len(strings.TrimRight(string(name), "0123456789")):]
	if n, err := strconv.ParseInt(string(digits), 10, 16); err == nil && !taken[int32(n)] {
		return int32(n)
	}
	n := int32(1)
	for taken[n] {
		n++
	}
	return n
}
