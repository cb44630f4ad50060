//go:build deploy && system && soak

package deploy_test

import (
	"debug/elf"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/varve-io/varve/infra/testkit/conda"
)

const (
	kubeletFiles = "infra/deploy/testdata/kubelet/"
	busyboxImage = "localhost/busybox:dev"
	nodeAddress  = "192.0.2.53"
)

// runConfined saves the images, and runs the test again where a kubelet has no effect on the machine.
func runConfined(t *testing.T) {
	busybox, err := exec.LookPath("busybox")
	check(t, err)
	program, err := elf.Open(busybox)
	check(t, err)
	check(t, program.Close())
	if program.Section(".interp") != nil {
		t.Fatalf("%s is linked dynamically: install busybox-static", busybox)
	}
	// The image also serves as the pods' sandbox.
	dir, podman := t.TempDir(), command{"podman"}
	check(t, writeFiles(dir, map[string]string{"Dockerfile": "FROM scratch\nCOPY busybox /bin/\n" + `ENTRYPOINT ["/bin/busybox", "sleep", "1d"]`}))
	command{"cp"}.run(t, busybox, dir)
	podman.run(t, "build", "--tag="+busyboxImage, dir)
	podman.run(t, "save", "--multi-image-archive", "--output="+work("images.tar"), image, minioImage, busyboxImage)

	inner := exec.Command("sh", kubeletFiles+"isolate.sh", "cgroup", os.Args[0], "-test.v", "-test.timeout=1h", "-test.run=^"+t.Name()+"$")
	inner.Env, inner.Stdout, inner.Stderr = append(os.Environ(), kubeletVariable+"=1"), t.Output(), t.Output()
	check(t, inner.Run())
}

// startKubernetes starts a cluster with one node, local volumes and DNS, and puts kubectl and helm into PATH.
func startKubernetes(t *testing.T) {
	if _, err := (command{"test"}).try("", "-w", "/proc/sys/kernel/panic"); err == nil {
		t.Fatal("the kubelet could change the kernel's settings: unset " + kubeletVariable)
	}
	api := startAPIServer(t)
	t.Setenv("KUBECONFIG", api.kubeconfig)
	t.Setenv("KUBECACHEDIR", t.TempDir())
	for _, p := range []conda.Program{conda.APIServer(), conda.Kubectl(), conda.Helm()} {
		t.Setenv("PATH", filepath.Dir(installed(t, p)[0])+":"+os.Getenv("PATH"))
	}
	api.client.Transport.(*http.Transport).DisableKeepAlives = false // Each DNS query is a request.
	serveDNS(t, api)
	command{"containerd"}.background(t, "--config="+kubeletFiles+"containerd.toml")
	command{"ctr", "--address=/run/node/containerd.sock", "--namespace=k8s.io"}.await(t, "", "images", "import", work("images.tar"))
	for _, program := range []string{"kube-controller-manager", "kube-scheduler"} {
		command{program}.background(t, "--kubeconfig="+api.kubeconfig, "--leader-elect=false", "--secure-port=0")
	}
	command{"kubelet"}.background(t, "--kubeconfig="+api.kubeconfig, "--config="+kubeletFiles+"kubelet.yaml", "--hostname-override="+nodeAddress)

	kubectl := command{"kubectl"}
	kubectl.await(t, "", "get", "serviceaccount", "default")
	kubectl.run(t, "create", "-f", kubeletFiles+"cluster.yaml")
	volume, volumes := command{"cat"}.run(t, kubeletFiles+"volume.yaml"), ""
	for range 12 {
		dir, err := os.MkdirTemp(work(), "volume-")
		check(t, err)
		volumes += strings.ReplaceAll(volume, "DIRECTORY", dir) + "\n"
	}
	_, err := kubectl.try(volumes, "create", "-f", "-")
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := command{"sh", "-c"}.try("", `kubectl get -A pods,pvc,jobs; kubectl events -A --types=Warning | tail -20
				for pod in $(kubectl get pods -o name); do kubectl logs --prefix --all-containers --ignore-errors --tail=15 $pod; done`)
			t.Log(out)
		}
	})
	kubectl.run(t, "wait", "pod/minio", "--for=condition=ready", "--timeout=1h")
}

// serveDNS answers for the pods of headless Services.
func serveDNS(t *testing.T, api *apiServer) {
	conn, err := net.ListenPacket("udp", nodeAddress+":53")
	check(t, err)
	var server sync.WaitGroup
	t.Cleanup(func() {
		check(t, conn.Close())
		server.Wait()
	})
	server.Go(func() {
		for buffer := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.RecursionAvailable = true, true
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
				if address := api.resolve(q.Name.String()); address.IsValid() {
					m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: address.As4()}}}
				} else {
					m.RCode = dnsmessage.RCodeNameError
				}
			}
			if answer, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(answer, from)
			}
		}
	})
}

// resolve returns the address that Kubernetes publishes for POD.SERVICE.NAMESPACE.svc.cluster.local, if any.
func (a *apiServer) resolve(name string) netip.Addr {
	var endpoints struct {
		Subsets []struct {
			Addresses []struct {
				Hostname string
				IP       netip.Addr
			}
		}
	}
	labels := strings.Split(strings.TrimSuffix(name, ".svc.cluster.local."), ".")
	if len(labels) != 3 || a.call(http.MethodGet, "/api/v1/namespaces/"+labels[2]+"/endpoints/"+labels[1], nil, &endpoints) != nil {
		return netip.Addr{}
	}
	for _, subset := range endpoints.Subsets {
		for _, address := range subset.Addresses {
			if address.Hostname == labels[0] {
				return address.IP
			}
		}
	}
	return netip.Addr{}
}
