package peer

import (
	"context"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// stream is one end of an exchange, the same for whoever opened it and whoever took it.
type stream interface {
	greet(*peerpb.PeerHello) error
	greeting() (*peerpb.PeerHello, error)
	send([]Message) error
	// post sends a message if that takes no wait and keeps none of its bytes, and reports whether it did.
	post(Message) bool
	// receive waits for messages and hands them over, with their memory, the entries not decoded yet.
	receive(each func(m Message, entries []byte) error) error
	// stop makes greeting and receive return.
	stop()
}

// exchange carries a lane's messages both ways until either side ends or another
// stream takes the lane over.
func (n *Node) exchange(ctx context.Context, l *lane, from Identity, s stream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	turn := l.serve(cancel, s.post)
	defer l.leave(turn)
	defer context.AfterFunc(ctx, s.stop)()
	n.o.Handler.Connected(from)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		defer cancel()
		for {
			list := l.take(turn)
			if len(list) == 0 {
				select {
				case <-l.wake:
					continue
				case <-ctx.Done():
					return
				}
			}
			if s.send(list) != nil {
				return // the reader learns why
			}
			for i := range list {
				list[i].release()
			}
		}
	})
	deliver := func(m Message, encoded []byte) (err error) {
		if m.Entries, err = decode(encoded); err == nil {
			n.o.Handler.Receive(from, m)
		}
		return err
	}
	for {
		if err := s.receive(deliver); err != nil {
			s.stop() // the writer may be waiting for the other side
			return err
		}
	}
}

// decode verifies entries. Their payloads alias b.
func decode(b []byte) ([]entry.Entry, error) {
	var list []entry.Entry
	for len(b) > 0 {
		e, size, err := entry.View(b)
		if err == nil { // the sum stays with the entry, so the log need not take it again
			e, _, err = entry.DecodeSummed(b, crc.Sum(e.Payload))
		}
		if err != nil {
			return nil, err
		}
		list = append(list, e)
		b = b[size:]
	}
	return list, nil
}

func (n *Node) hello(lane int) *peerpb.PeerHello {
	i := &n.o.Self
	return &peerpb.PeerHello{
		Cluster: i.Cluster[:], Broker: string(i.Member.Broker), Storage: i.Member.Storage[:],
		Boot: uint64(i.Boot), Start: i.Start, Level: uint32(i.Level), Lane: uint32(lane),
		OldestProtocol: uint32(oldestProtocol), NewestProtocol: uint32(NewestProtocol),
	}
}

// meet checks who is at the other end.
func (n *Node) meet(h *peerpb.PeerHello) (Identity, error) {
	id := Identity{
		Member: meta.Member{Broker: meta.BrokerID(h.GetBroker())}, Boot: meta.BootNonce(h.GetBoot()),
		Start: h.GetStart(), Level: uint16(h.GetLevel()),
	}
	switch {
	case h == nil || len(h.GetCluster()) != len(id.Cluster) || len(h.GetStorage()) != len(id.Member.Storage) || h.GetLane() >= lanes || h.GetLevel() > 1<<16-1:
		return id, meta.Invalidf("the first message from another broker is not a valid handshake")
	case id.Member.Broker.Validate() != nil || id.Member.Broker == n.o.Self.Member.Broker:
		return id, meta.Invalidf("the name %q in a handshake is invalid or is the name of this broker: check --broker, --advertise and --reach", h.GetBroker())
	}
	copy(id.Cluster[:], h.GetCluster())
	copy(id.Member.Storage[:], h.GetStorage())
	if id.Cluster != n.o.Self.Cluster {
		return id, meta.Errorf(meta.ErrForeign, "broker %s belongs to cluster %s, and this broker to cluster %s: check --advertise and --reach", id.Member.Broker, id.Cluster, n.o.Self.Cluster)
	}
	if err := n.checkProtocol(h); err != nil {
		return id, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := n.starts[id.Member.Storage]; id.Start < last.start || id.Start == last.start && last.boot != 0 && id.Boot != last.boot {
		return id, meta.Errorf(meta.ErrStranger, "broker %s sent an outdated handshake: it is at start %d of storage %s, and start %d was already seen; its data directory may have been copied or restored from a backup", id.Member.Broker, id.Start, id.Member.Storage, last.start)
	}
	n.starts[id.Member.Storage] = started{id.Start, id.Boot}
	return id, nil
}

// started is the newest start that was heard of.
type started struct {
	start uint64
	boot  meta.BootNonce
}
