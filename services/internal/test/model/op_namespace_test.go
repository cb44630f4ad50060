package model

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) pickNamespace() string { return oneOf(r, "default", "default", "other") }

func (r *run) ensureNamespace(name string) {
	if _, ok := r.namespaces[name]; !ok {
		r.say("create namespace %s", name)
		call[v1.CreateNamespaceResponse](r, &v1.CreateNamespaceRequest{Namespace: name, RequestId: r.unique("id-")})
		r.namespaces[name] = namespace{}
	}
}

func (r *run) configureNamespace() {
	name := r.pickNamespace()
	r.ensureNamespace(name)
	r.setNamespace(name, namespace{createOnAppend: !r.oneIn(3), defaults: r.harmlessSettings(), ttl: oneOf(r, 0, 2*forever)})
}

func (r *run) setNamespace(name string, n namespace) {
	r.say("set namespace %s to %v, create on append: %t, TTL %v", name, n.defaults, n.createOnAppend, n.ttl)
	call[v1.UpdateNamespaceResponse](r, &v1.UpdateNamespaceRequest{
		Namespace: name, Settings: &v1.NamespaceSettings{CreateOnAppend: &n.createOnAppend, Streams: n.defaults.proto(), DefaultTtl: durationpb.New(n.ttl)},
		Confirm: r.fault != nil, // See setStream.
	})
	r.namespaces[name] = n
}

func (r *run) deleteNamespace() {
	name := r.choose(sortedKeys(r.namespaces))
	if name == "" {
		return
	}
	r.say("delete namespace %s", name)
	request := &v1.DeleteNamespaceRequest{Namespace: name}
	if len(r.list(name+"/")) > 0 {
		expect[v1.DeleteNamespaceResponse](r, request, v1.Reason_REASON_INVALID_ARGUMENT)
		return
	}
	once[v1.DeleteNamespaceResponse](r, request, v1.Reason_REASON_NOT_FOUND)
	delete(r.namespaces, name)
}

func (r *run) setQuota() {
	name, streams := r.pickNamespace(), oneOf[uint64](r, 0, 2, 3, 100)
	r.heal()
	r.ensureNamespace(name)
	r.say("set the quota of %s to %d streams", name, streams)
	call[v1.SetQuotaResponse](r, &v1.SetQuotaRequest{
		Namespace: name, Quota: &v1.Quota{Streams: &streams, StoredBytes: new(streams << 30)},
	})
	r.quotas[name] = streams
	time.Sleep(settingsDelay)
}

func (m *model) shardsIn(namespace string) (n uint64) {
	for _, s := range m.list(namespace + "/") {
		n += uint64(len(s.shards))
	}
	return n
}

// exhaustTenant puts one namespace at its limits for a while. It is refused, and the other one is not.
func (r *run) exhaustTenant() {
	s := r.pick(isOpen)
	if s == nil {
		return
	}
	r.heal()
	name := s.namespace()
	r.say("limit %s to the shards or the names that it has", name)
	names := call[v1.GetQuotaResponse](r, &v1.GetQuotaRequest{Namespace: name}).GetNames()
	if r.foldEvery != 0 { // Deleted names may leave at any moment.
		names = uint64(len(r.list(name + "/")))
	}
	limit := oneOf(r, &v1.Quota{Shards: new(r.shardsIn(name))}, &v1.Quota{Names: &names})
	call[v1.SetQuotaResponse](r, &v1.SetQuotaRequest{Namespace: name, Quota: limit})
	expect[v1.CreateStreamResponse](r, &v1.CreateStreamRequest{Stream: r.unique(name + "/beyond-")}, v1.Reason_REASON_RESOURCE_EXHAUSTED)
	if limit.Shards != nil && len(s.queues) == 0 && !hasPush(s) {
		expect[v1.GrowStreamResponse](r, &v1.GrowStreamRequest{Stream: s.name, Shards: uint32(len(s.shards) + 1)}, v1.Reason_REASON_RESOURCE_EXHAUSTED)
	}
	r.write(s, 0, viaConnect, false)
	for _, other := range streamNames() {
		if namespace := namespaceOf(other); namespace != name && r.streams[other] == nil && !r.full(namespace) {
			r.ensureNamespace(namespace)
			created := newStream(other, 2)
			r.say("create %v", created)
			call[v1.CreateStreamResponse](r, r.creation(created))
			r.addNew(created)
			break
		}
	}
	call[v1.SetQuotaResponse](r, &v1.SetQuotaRequest{Namespace: name, Quota: &v1.Quota{Shards: new(uint64), Names: new(uint64)}})
}
