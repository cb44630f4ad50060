package connect

import (
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/api/facade"
)

const (
	// directoryWait is how long a request to [link.BrokersPath] waits for a change.
	directoryWait = 10 * time.Second
	// directoryBytes bounds the list of brokers, which has to fit the header limits of proxies.
	// A client needs only one address that works.
	directoryBytes = 2 << 10
)

// directory tells clients which cluster they have reached and where its brokers are.
type directory struct {
	api     *facade.Service
	cluster string
	latest  atomic.Pointer[brokerList]
}

// brokerList is the registered brokers, encoded for [link.BrokersHeader].
type brokerList struct {
	text, version string
	stale         <-chan struct{} // closed when the registrations may have changed
}

func (d *directory) list() *brokerList {
	if l := d.latest.Load(); l != nil {
		select {
		case <-l.stale:
		default:
			return l
		}
	}
	rows, stale := d.api.Registered()
	brokers, size := url.Values{}, 0
	for _, row := range rows {
		if len(row.Addresses) > 0 && size < directoryBytes {
			brokers.Set(string(row.ID), row.Addresses[0])
			size += len(row.ID) + len(row.Addresses[0]) + len("=%3A&")
		}
	}
	l := &brokerList{text: brokers.Encode(), stale: stale}
	l.version = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(l.text)))
	d.latest.Store(l)
	return l
}

// describe sets the response headers for a request.
func (d *directory) describe(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set(link.ClusterHeader, d.cluster)
	h.Set(link.BrokerHeader, string(d.api.BrokerID()))
	if known := r.Header.Get(link.VersionHeader); known != "" {
		if r.ProtoMajor < 2 {
			h.Set(link.HTTP1Header, "1")
		}
		if l := d.list(); l.version != known {
			h.Set(link.BrokersHeader, l.text)
			h.Set(link.VersionHeader, l.version)
		}
	}
}

// await answers [link.BrokersPath].
func (d *directory) await(w http.ResponseWriter, r *http.Request, stopping <-chan struct{}) {
	limit := time.NewTimer(directoryWait)
	defer limit.Stop()
	for over := false; !over; {
		l := d.list()
		if l.version != r.Header.Get(link.VersionHeader) {
			break
		}
		over = true
		select {
		case <-l.stale:
			over = false
		case <-limit.C:
		case <-stopping:
		case <-r.Context().Done():
		}
	}
	d.describe(w, r)
	w.Header().Set("Cache-Control", "no-store")
	select {
	case <-stopping:
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}
