package modeltest

import (
	"time"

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
	r.setNamespace(name, namespace{createOnAppend: !r.oneIn(3), defaults: r.harmlessSettings()})
}

func (r *run) setNamespace(name string, n namespace) {
	r.say("set namespace %s to %v, create on append: %t", name, n.defaults, n.createOnAppend)
	call[v1.UpdateNamespaceResponse](r, &v1.UpdateNamespaceRequest{
		Namespace: name, Settings: &v1.NamespaceSettings{CreateOnAppend: &n.createOnAppend, Streams: n.defaults.proto()},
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
