//go:build deploy && system

package deploy_test

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/conda"
	"github.com/varve-io/varve/meta/etcdkv"
)

const apiAddress = "https://127.0.0.1:6443"

// apiServer is a Kubernetes API server without controllers or nodes.
type apiServer struct {
	token      string
	kubeconfig string
	client     *http.Client
	helm       command // Helm, connected to this server.
	caFile     string
}

func startAPIServer(t *testing.T) *apiServer {
	dir, a := t.TempDir(), &apiServer{token: rand.Text()}
	const clients, peers = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
	etcd, err := etcdkv.Open(t.Context(), etcdkv.Options{
		Dir: filepath.Join(dir, "etcd"), Name: "etcd", NoSync: true,
		Network: &etcdkv.Network{ListenClients: clients, ListenPeers: peers, Members: map[string]string{"etcd": peers}},
	})
	check(t, err)
	t.Cleanup(func() { check(t, etcd.Close()) })
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	ca := filepath.Join(dir, "apiserver.crt")
	a.caFile = ca
	check(t, writeFiles(dir, map[string]string{
		"key":    string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
		"tokens": a.token + ",admin,1,system:masters\n",
		"kubeconfig": fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "c",
			"clusters": [{"name": "c", "cluster": {"server": %q, "certificate-authority": %q}}],
			"users": [{"name": "c", "user": {"token": %q}}],
			"contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}]}`, apiAddress, ca, a.token),
	}))
	command{"env", "-C", dir}.with(installed(t, conda.APIServer())...).background(t, "--etcd-servers="+clients, "--cert-dir=.",
		"--bind-address=127.0.0.1", "--advertise-address=192.0.2.53", "--service-cluster-ip-range=10.96.0.0/24", "--token-auth-file=tokens",
		"--authorization-mode=RBAC", "--service-account-key-file=key", "--service-account-signing-key-file=key", "--service-account-issuer="+apiAddress)
	eventually(t, func() error {
		certificate, err := os.ReadFile(ca)
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(certificate)
		a.client = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
		return a.call(http.MethodGet, "/readyz", nil, nil)
	})
	a.kubeconfig = filepath.Join(dir, "kubeconfig")
	a.helm = installed(t, conda.Helm()).with("--kubeconfig", a.kubeconfig)
	return a
}

type object = map[string]any

// call sends body as JSON, and decodes the answer into result unless that is nil.
func (a *apiServer) call(method, path string, body, result any) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(method, apiAddress+path, bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Authorization": {"Bearer " + a.token}, "Content-Type": {"application/json"}}
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body)
	switch {
	case err == nil && response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, answer)
	case err == nil && result != nil:
		return json.Unmarshal(answer, result)
	}
	return err
}

// createNamespace creates a namespace that admits only pods of the restricted security standard.
func (a *apiServer) createNamespace(t *testing.T, name string) {
	t.Helper()
	labels := object{"pod-security.kubernetes.io/enforce": "restricted"}
	check(t, a.call(http.MethodPost, "/api/v1/namespaces", object{"metadata": object{"name": name, "labels": labels}}, nil))
}

func (a *apiServer) createSecret(t *testing.T, namespace, name string, data map[string]string) {
	t.Helper()
	check(t, a.call(http.MethodPost, "/api/v1/namespaces/"+namespace+"/secrets", object{"metadata": object{"name": name}, "stringData": data}, nil))
}

// statefulSet is the part of a StatefulSet from which pods are made.
type statefulSet struct {
	Spec struct {
		Replicas                         int
		ServiceName, PodManagementPolicy string
		Template                         struct{ Metadata, Spec json.RawMessage }
	}
}

func (a *apiServer) statefulSet(t *testing.T, namespace, name string) (s statefulSet) {
	t.Helper()
	check(t, a.call(http.MethodGet, "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/"+name, nil, &s))
	return s
}

type named struct{ Name string }

type probe struct {
	HTTPGet struct{ Path, Port string }
}

// podSpec is the part of a pod that [node.start] carries out.
type podSpec struct {
	SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup int }
	Containers      []struct {
		Image string
		Args  []string
		Env   []struct {
			Name, Value string
			ValueFrom   struct{ FieldRef struct{ FieldPath string } }
		}
		EnvFrom []struct{ SecretRef named }
		Ports   []struct {
			Name          string
			ContainerPort int
		}
		Resources       struct{ Limits struct{ Memory string } }
		SecurityContext struct{ ReadOnlyRootFilesystem bool }
		VolumeMounts    []struct {
			Name, MountPath string
			ReadOnly        bool
		}
		StartupProbe, LivenessProbe, ReadinessProbe probe
	}
	Volumes []struct {
		Name      string
		ConfigMap named
		Secret    struct {
			SecretName  string
			DefaultMode int
		}
	}
}

// admit has the API server validate and complete a pod of a StatefulSet, without storing it.
func (a *apiServer) admit(t *testing.T, namespace, name string, ordinal int) podSpec {
	t.Helper()
	var spec object
	check(t, json.Unmarshal(a.statefulSet(t, namespace, name).Spec.Template.Spec, &spec))
	pod := fmt.Sprintf("%s-%d", name, ordinal)
	spec["volumes"] = append(spec["volumes"].([]any), object{"name": "data", "persistentVolumeClaim": object{"claimName": "data-" + pod}})
	var admitted struct{ Spec podSpec }
	check(t, a.call(http.MethodPost, "/api/v1/namespaces/"+namespace+"/pods?dryRun=All&fieldValidation=Strict", object{"metadata": object{"name": pod}, "spec": spec}, &admitted))
	return admitted.Spec
}

// node stands in for the kubelet and the cluster's DNS. It runs the pods of the StatefulSet
// "varve" with podman. A pod's name resolves only while the pod runs.
type node struct {
	api            *apiServer
	podman         command
	namespace, dir string
	addresses      map[int]string
}

const podNetwork = "10.77.0."

func newNode(t *testing.T, api *apiServer, namespace string) *node {
	n := &node{api: api, namespace: namespace, dir: t.TempDir(), podman: podman(t, `varve-\d|minio`), addresses: map[int]string{}}
	n.podman.run(t, "network", "create", "--subnet="+podNetwork+"0/24", "pods")
	return n
}

// start runs a pod at the address that ends in host. Its volumes are kept between starts.
func (n *node) start(t *testing.T, ordinal, host int) {
	t.Helper()
	spec, pod := n.api.admit(t, n.namespace, "varve", ordinal), fmt.Sprint("varve-", ordinal)
	c, user := spec.Containers[0], spec.SecurityContext
	n.addresses[ordinal] = fmt.Sprint(podNetwork, host)
	run := n.podman.with("run", "--detach", "--pull=never", "--name="+pod, "--network=pods", "--ip="+n.addresses[ordinal],
		fmt.Sprintf("--network-alias=%s.%s.%s.svc.cluster.local", pod, n.api.statefulSet(t, n.namespace, "varve").Spec.ServiceName, n.namespace),
		fmt.Sprintf("--user=%d:%d", user.RunAsUser, user.RunAsGroup), fmt.Sprint("--read-only=", c.SecurityContext.ReadOnlyRootFilesystem),
		"--read-only-tmpfs=false", "--cap-drop=all", "--security-opt=no-new-privileges", "--memory="+c.Resources.Limits.Memory+"B")
	for _, from := range c.EnvFrom {
		for name, value := range n.secret(t, from.SecretRef.Name) {
			run = run.with("--env=" + name + "=" + value)
		}
	}
	fields := map[string]string{"metadata.name": pod, "metadata.labels['topology.kubernetes.io/zone']": fmt.Sprint("zone-", ordinal%3)}
	var variables []string
	expand := func(text string) string { return strings.NewReplacer(variables...).Replace(text) }
	for _, e := range c.Env {
		value := cmp.Or(expand(e.Value), fields[e.ValueFrom.FieldRef.FieldPath])
		run, variables = run.with("--env="+e.Name+"="+value), append(variables, "$("+e.Name+")", value)
	}
	for _, m := range c.VolumeMounts {
		access := map[bool]string{true: "ro", false: "rw"}[m.ReadOnly]
		run = run.with("--volume=" + n.volume(t, spec, pod, m.Name) + ":" + m.MountPath + ":" + access)
	}
	run = run.with(c.Image)
	for _, arg := range c.Args {
		run = run.with(expand(arg))
	}
	run.run(t)
}

// volume prepares a volume with the owner and the modes that fsGroup gives it.
func (n *node) volume(t *testing.T, spec podSpec, pod, name string) string {
	t.Helper()
	dir, group := filepath.Join(n.dir, pod, name), spec.SecurityContext.FSGroup
	check(t, os.MkdirAll(dir, 0o700))
	check(t, os.Chown(dir, 0, group))
	check(t, os.Chmod(dir, 0o775|os.ModeSetgid))
	for _, v := range spec.Volumes {
		switch {
		case v.Name == name && v.ConfigMap.Name != "":
			var config struct{ Data map[string]string }
			check(t, n.api.call(http.MethodGet, "/api/v1/namespaces/"+n.namespace+"/configmaps/"+v.ConfigMap.Name, nil, &config))
			check(t, writeFiles(dir, config.Data))
		case v.Name == name && v.Secret.SecretName != "":
			for file, text := range n.secret(t, v.Secret.SecretName) {
				check(t, os.WriteFile(filepath.Join(dir, file), []byte(text), os.FileMode(v.Secret.DefaultMode)))
			}
		}
	}
	return dir
}

func (n *node) secret(t *testing.T, name string) map[string]string {
	t.Helper()
	var secret struct{ Data map[string][]byte }
	check(t, n.api.call(http.MethodGet, "/api/v1/namespaces/"+n.namespace+"/secrets/"+name, nil, &secret))
	texts := map[string]string{}
	for key, value := range secret.Data {
		texts[key] = string(value)
	}
	return texts
}

func (n *node) kill(t *testing.T, ordinal int) {
	t.Helper()
	n.podman.run(t, "rm", "--force", "--time=0", fmt.Sprint("varve-", ordinal))
}

// varve returns the client in a pod, as "kubectl exec POD -- varve" would run it.
func (n *node) varve(ordinal int) command {
	return n.podman.with("exec", "--interactive", fmt.Sprint("varve-", ordinal), "varve")
}

// awaitReady waits until the pods pass their own probes, and the cluster is healthy.
func (n *node) awaitReady(t *testing.T, ordinals ...int) {
	t.Helper()
	c := n.api.admit(t, n.namespace, "varve", 0).Containers[0]
	ports := map[string]int{}
	for _, p := range c.Ports {
		ports[p.Name] = p.ContainerPort
	}
	curl := command{"curl", "--noproxy", "*", "-fsS", "--max-time", "10"}
	for _, ordinal := range ordinals {
		for _, p := range []probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			curl.await(t, "ok", fmt.Sprintf("http://%s:%d%s", n.addresses[ordinal], ports[p.HTTPGet.Port], p.HTTPGet.Path))
		}
		curl.await(t, "varve_ready", fmt.Sprintf("http://%s:%d/metrics", n.addresses[ordinal], ports["admin"]))
	}
	n.varve(ordinals[0]).await(t, "", "cluster", "status", "--check")
}
