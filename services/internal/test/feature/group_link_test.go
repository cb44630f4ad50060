package feature_test

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// cuttableLink is a client's network, which a test can cut.
type cuttableLink struct {
	cluster *nodetest.Cluster

	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (l *cuttableLink) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := l.cluster.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.Join(errors.New("the network is cut"), conn.Close())}
	}
	l.conns = append(l.conns, conn)
	return conn, nil
}

// cut ends the client's connections and refuses new ones, or allows them again.
func (l *cuttableLink) cut(cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut = cut; cut {
		for _, conn := range l.conns {
			_ = conn.Close() // It may be closed already.
		}
	}
}
