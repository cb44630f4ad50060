package etcdkv

import (
	"fmt"
	"net/http"
	"reflect"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/raft/v3"
)

// internals are the parts of etcd's server that its public API does not offer. This is the only file that knows
// etcd's unexported fields, and it only reads them. If a version of etcd moves one, every start fails with an
// error that names it, and so do the tests.
type internals struct {
	// node knows the state of Raft while the disk stalls. The public Leader and MoveLeader rely on the goroutine
	// that also syncs the log, and no public call says how far a follower has got.
	node raft.Node
	// transport knows which members are connected, and can end the connections to them.
	transport *rafthttp.Transport
	// These carry all requests to other members: the server's own, Raft's single messages, and Raft's streams.
	// etcd has no option for their dialer or their proxy.
	calls, pipeline, streams *http.Transport
}

// internalsOf finds the parts in a server.
func internalsOf(server *etcdserver.EtcdServer) (parts internals, err error) {
	if parts.node, err = unexported[raft.Node](server, "r", "Node"); err != nil {
		return parts, err
	}
	if parts.transport, err = unexported[*rafthttp.Transport](server, "r", "transport"); err != nil {
		return parts, err
	}
	if parts.calls, err = unexported[*http.Transport](server, "peerRt"); err != nil {
		return parts, err
	}
	if parts.pipeline, err = unexported[*http.Transport](parts.transport, "pipelineRt"); err != nil {
		return parts, err
	}
	parts.streams, err = unexported[*http.Transport](parts.transport, "streamRt")
	return parts, err
}

// unexported follows a path of fields from a pointer to a struct, and returns the value of the last one.
func unexported[T any](owner any, path ...string) (value T, err error) {
	missing := fmt.Errorf("this build has an unsupported version of etcd: %T has no %v at %v", owner, reflect.TypeFor[T](), path)
	field := reflect.ValueOf(owner).Elem()
	for _, name := range path {
		if field.Kind() != reflect.Struct {
			return value, missing
		}
		field = field.FieldByName(name)
	}
	if !field.IsValid() {
		return value, missing
	}
	readable := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
	value, ok := readable.Interface().(T)
	if !ok {
		return value, missing
	}
	return value, nil
}
