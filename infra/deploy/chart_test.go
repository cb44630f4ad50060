//go:build deploy && system

package deploy_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

const chart = "infra/deploy/helm/varve"

func TestChart(t *testing.T) {
	// No other test may fork meanwhile: its child would briefly keep the socket with which etcdkv tries its port.
	api := startAPIServer(t)
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *apiServer){
		"service accounts are admitted":       testServiceAccounts,
		"the API server accepts each variant": testVariants,
		"bad values are refused":              testBadValues,
		"upgrades change no immutable field":  testUpgrades,
		"its pods form a cluster":             testPods,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, api)
		})
	}
}

func testVariants(t *testing.T, api *apiServer) {
	api.helm.run(t, "lint", "--strict", chart, "--set=objects.url=s3://bucket")
	api.helm.run(t, "install", "definitions", work("definitions"))
	const withJobs = "--set=restore.enabled=true,backup.enabled=true,backup.to=s3://copy"
	for namespace, values := range map[string]string{
		"defaults": `{}`,
		"single":   `{"replicas": 1, "catalog": {"members": 1}, "insecure": true, "antiAffinity": "preferred", "zones": {"source": "none"}, "podDisruptionBudget": {"enabled": false}}`,
		"issuer":   `{"tls": {"caSecretName": "cas", "certManager": {"enabled": true, "issuerRef": {"name": "company", "kind": "ClusterIssuer"}, "dnsNames": ["varve.example.com"]}}}`,
		"everything": `{"replicas": 7, "catalog": {"members": 5}, "image": {"tag": "1.10", "pullSecrets": ["registry"]}, "auth": {"generate": true},
			"tls": {"certManager": {"enabled": true}, "clientSecretName": "public"}, "serviceMonitor": {"enabled": true, "tokenSecretName": "monitor", "labels": {"release": "a"}},
			"config": {"wal-budget": "4GiB"}, "extraEnv": [{"name": "A", "value": "b"}], "extraVolumes": [{"name": "ca", "configMap": {"name": "ca"}}],
			"extraVolumeMounts": [{"name": "ca", "mountPath": "/ca"}], "persistence": {"storageClass": "fast"}, "nodeSelector": {"disk": "ssd"},
			"zones": {"source": "node", "whenUnsatisfiable": "DoNotSchedule"}, "tolerations": [{"operator": "Exists"}], "podLabels": {"a": "b"},
			"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "a", "operator": "Exists"}]}]}},
			"backup": {"server": "varve.example.com:443", "credentialsSecret": "copy", "tokenSecretName": "backup"}, "maintenance": {"brokers": ["varve-6"]},
			"restore": {"from": "s3://old", "snapshot": "1-42", "include": ["a", "b/c"], "acceptLoss": true, "deep": true, "confirm": true},
			"kafka": {"enabled": true, "advertise": "$(POD_NAME).example.com:443"},
			"networkPolicy": {"enabled": true, "clients": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}, "catchUpSeconds": 0,
			"podAnnotations": {"a": "b"}, "service": {"type": "LoadBalancer", "annotations": {"a": "b"}}, "serviceAccount": {"name": "other", "annotations": {"a": "b"}}}`,
	} {
		api.createNamespace(t, namespace)
		_, err := api.helm.try(values, "install", "varve", chart, "--namespace", namespace, "--values=-", "--set=objects.url=s3://bucket", withJobs)
		check(t, err)
		api.admit(t, namespace, "varve", 0)
	}
	for _, path := range []string{
		"/apis/policy/v1/namespaces/defaults/poddisruptionbudgets/varve",
		"/apis/cert-manager.io/v1/namespaces/everything/certificates/varve",
		"/apis/networking.k8s.io/v1/namespaces/everything/networkpolicies/varve",
		"/apis/monitoring.coreos.com/v1/namespaces/everything/servicemonitors/varve",
	} {
		check(t, api.call(http.MethodGet, path, nil, nil))
	}
	// The longest release name must leave room for the suffixes of the other names.
	api.helm.run(t, "install", strings.Repeat("a", 53), chart, "--namespace=defaults", "--set=objects.url=s3://bucket", withJobs)

	everything := &node{api: api, namespace: "everything"}
	before := everything.secret(t, "varve-root-token")["token"]
	api.helm.run(t, "upgrade", "varve", chart, "--namespace=everything", "--reuse-values")
	if after := everything.secret(t, "varve-root-token")["token"]; after != before || len(after) < 32 {
		t.Error("the generated root token is too short, or an upgrade replaced it")
	}
	api.helm.refuses(t, "the cluster has 5", "upgrade", "varve", chart, "--namespace=everything", "--reuse-values", "--set=catalog.members=3")
}

func testUpgrades(t *testing.T, api *apiServer) {
	api.createNamespace(t, "upgrades")
	upgrade := api.helm.with("upgrade", "--install", "varve", chart, "--namespace=upgrades", "--set=objects.url=s3://bucket,persistence.size=1.5Gi")
	upgrade.run(t)
	before := api.statefulSet(t, "upgrades", "varve")
	upgrade.run(t, "--set=maintenance.brokers={varve-1}")
	for _, values := range []string{"restore.enabled=true,restore.dryRun=true", "restore.enabled=true", "persistence.size=40Gi"} {
		notes := upgrade.run(t, "--set="+values)
		if want := strings.HasPrefix(values, "persistence"); strings.Contains(notes, "no volume was resized") != want {
			t.Errorf("%s: want a warning about the volumes: %t, got:\n%s", values, want, notes)
		}
		if !reflect.DeepEqual(api.statefulSet(t, "upgrades", "varve"), before) {
			t.Errorf("%s changed the pod template, want no restart", values)
		}
	}
}

func testBadValues(t *testing.T, api *apiServer) {
	for values, want := range map[string]string{
		"objects.url=":                              "objects.url is missing",
		"objects.url=bucket":                        "/objects/url",
		"replicas=2":                                "the catalog has 3 members",
		"catalog.members=2":                         "/catalog/members",
		"replicaCount=3":                            "replicaCount",
		"config.listen=:1":                          "listen",
		"config.shutdown-delay=1s":                  "shutdown-delay",
		"backup.enabled=true":                       "backup.to is missing",
		"backup.enabled=true,backup.to=s3://bucket": "own bucket",
		"backup.enabled=true,backup.to=s3://copy,tls.clientSecretName=a": "backup.server is missing",
		"restore.enabled=true,replicas=0":                                "replicas is 0",
		"maintenance.brokers={varve-3}":                                  "the pods are [varve-0 varve-1 varve-2]",
		"kafka.advertise=a:1":                                            "put $(POD_NAME) into it",
	} {
		api.helm.refuses(t, want, "template", "varve", chart, "--set=objects.url=s3://bucket", "--set="+values)
	}
}

func testPods(t *testing.T, api *apiServer) {
	n, certs := newNode(t, api, "streams"), t.TempDir()
	api.createNamespace(t, "streams")
	command{"varve"}.run(t, "cert", "init", "--dir", certs, "--shared", "--broker", "*=*.varve-headless.streams.svc.cluster.local,varve.streams.svc,localhost")
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "tls.crt", "tls.key"} {
		files[name] = command{"cat"}.run(t, filepath.Join(certs, "shared", name)) + "\n"
	}
	api.createSecret(t, "streams", "varve-tls", files)
	api.createSecret(t, "streams", "varve-root-token", map[string]string{"token": command{"varve"}.run(t, "token", "generate") + "\n"})
	api.createSecret(t, "streams", "s3", map[string]string{"AWS_ACCESS_KEY_ID": "varve", "AWS_SECRET_ACCESS_KEY": "password", "AWS_EC2_METADATA_DISABLED": "true"})
	n.podman.run(t, "run", "--detach", "--name=minio", "--network=pods", "--ip="+podNetwork+"2", "--env=HOME=/tmp", "--env=MINIO_UPDATE=off", "--env=MINIO_BROWSER=off",
		"--env=MINIO_ROOT_USER=varve", "--env=MINIO_ROOT_PASSWORD=password", minioImage, "server", "--quiet", "/data")
	helm := api.helm.with("--namespace=streams")
	helm.run(t, "install", "varve", chart, "--set-string=objects.url=s3://varve/pods?endpoint=http://minio:9000&region=us-east-1", "--set=objects.credentialsSecret=s3",
		"--set=kafka.enabled=true")

	// The node assumes these two settings, without which no first pod would become ready.
	var headless struct {
		Spec struct{ PublishNotReadyAddresses bool }
	}
	three := api.statefulSet(t, "streams", "varve").Spec
	check(t, api.call(http.MethodGet, "/api/v1/namespaces/streams/services/"+three.ServiceName, nil, &headless))
	if !headless.Spec.PublishNotReadyAddresses || three.PodManagementPolicy != "Parallel" {
		t.Fatal("the chart does not start pods in parallel, or hides their addresses until they are ready")
	}

	t.Log("The last pod starts first, while the names of the others do not resolve.")
	n.start(t, 2, 12)
	logs().await(t, "waiting for a majority", "varve-2")
	n.start(t, 1, 11)
	n.varve(1).await(t, "ok", "probe")
	n.start(t, 0, 10)
	n.awaitReady(t, 0, 1, 2)
	logs().await(t, "advertised=varve-1.varve-headless.streams.svc.cluster.local:9092", "varve-1")
	n.varve(0).refuses(t, "token", "stream", "list", "--token-file=")
	h := newHistory(t, n.varve(0))
	n.varve(0).run(t, "stream", "create", "logs/wide", "--shards=8")
	_, err := n.varve(0).try(h.text, "append", "logs/wide")
	check(t, err)

	t.Log("A pod is killed and returns at a new address. Then the cluster depends on it.")
	n.awaitReady(t, 0)
	n.kill(t, 0)
	h.extend(t, n.varve(1))
	n.start(t, 0, 20)
	n.awaitReady(t, 0, 1, 2)
	n.kill(t, 1)
	h.extend(t, n.varve(0))

	t.Log("The cluster is scaled to four while it is down, and the pods return at each other's addresses.")
	n.kill(t, 0)
	n.kill(t, 2)
	helm.run(t, "upgrade", "varve", chart, "--reuse-values", "--set=replicas=4")
	if four := api.statefulSet(t, "streams", "varve").Spec; four.Replicas != 4 || !reflect.DeepEqual(four.Template, three.Template) {
		t.Fatalf("scaling gave %d replicas or changed the pod template, want 4 and no restart", four.Replicas)
	}
	for i, ordinal := range []int{3, 2, 1, 0} {
		n.start(t, ordinal, []int{10, 11, 20, 12}[i])
	}
	n.awaitReady(t, 3, 0, 1, 2)
	h.extend(t, n.varve(3))
	holds := regexp.MustCompile(`varve-3 at .* holds [1-9]`)
	eventually(t, func() error {
		status, err := n.varve(0).try("", "cluster", "status")
		if err == nil && !holds.MatchString(status) {
			err = fmt.Errorf("the new broker holds no replica:\n%s", status)
		}
		return err
	})

	t.Log("The fourth broker is drained and removed.")
	n.varve(0).run(t, "cluster", "drain", "varve-3")
	n.podman.run(t, "stop", "--time=120", "varve-3")
	n.awaitReady(t, 0, 1, 2)
	h.extend(t, n.varve(2))

	t.Log("A member of the catalog loses its volume, and is replaced as its error says.")
	n.kill(t, 1)
	check(t, os.RemoveAll(filepath.Join(n.dir, "varve-1")))
	n.start(t, 1, 21)
	logs().await(t, "has lost its files", "varve-1")
	for _, advice := range regexp.MustCompile("`varve (cluster member [^`]+)`").FindAllStringSubmatch(logs().run(t, "--tail=1", "varve-1"), -1) {
		n.varve(0).await(t, "", strings.Fields(advice[1])...)
	}
	n.kill(t, 1)
	n.start(t, 1, 22)
	n.awaitReady(t, 0, 1, 2)
	n.kill(t, 2)
	h.extend(t, n.varve(1))
}
