//go:build deploy && system && soak

package deploy_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestKubelet follows the recipes of the manual on a real Kubernetes cluster.
func TestKubelet(t *testing.T) {
	if os.Getenv(kubeletVariable) == "" {
		runConfined(t)
		return
	}
	startKubernetes(t)
	o := newOperator(t)
	varve := command{"kubectl", "exec", "-i", "varve-1", "-c", "varve", "--", "varve"}
	o.follow("Install")
	o.run("kubectl label namespace varve pod-security.kubernetes.io/enforce=restricted")
	h := newHistory(t, varve)

	t.Log("A rolling update replaces every pod, while one producer and one reader run.")
	o.replaces(3, func() {
		t.Log(o.run(`
			export VARVE_SERVER=$(echo varve-{0,1,2}.varve-headless.varve.svc.cluster.local:4400 | tr ' ' ,) VARVE_CA=certs/ca.crt VARVE_TOKEN_FILE=root-token
			varve stream create logs/load >&2
			trap 'touch updated; kill $reader' EXIT
			varve read logs/load --from start --follow > followed & reader=$!
			for ((i = 0; ; i += 100)); do seq $i $((i + 99)); sleep 0.1; if [ -e updated ]; then break; fi; done | tee sent | varve append logs/load & producer=$!
			until [ -s followed ]; do sleep 1; done
			echo 'config: {catalog-heartbeat: 200ms, catalog-election-timeout: 2s, catalog-lease: 10s}' >> values.yaml
			helm upgrade varve ./chart -f values.yaml >&2
			kubectl rollout status statefulset/varve >&2
			touch updated
			wait $producer
			varve read logs/load --from start | cmp - sent
			until cmp followed sent >&2; do kill -0 $reader; sleep 1; done
			wc -l sent`))
	})

	o.replaces(0, func() {
		o.run("echo 'persistence: {size: 40Gi}' >> values.yaml; helm upgrade varve ./chart -f values.yaml")
		o.follow("Grow the volumes")
	})
	if got := o.run("kubectl get pvc,statefulset -o jsonpath={..requests.storage}"); got != "40Gi 40Gi 40Gi 40Gi" {
		t.Errorf("the claims and their template ask for %s, want 40Gi each", got)
	}

	o.replaces(1, func() {
		o.follow("Stop a broker")
		h.extend(t, varve)
		o.run(`kubectl exec varve-0 -c maintenance -- sh -ec 'cd /var/lib/varve; varve wal inspect . --summary > /tmp/summary; varve doctor $(cat /tmp/flags)
			echo damaged > superblock.a'`)
		o.follow("Salvage a log")
		o.run("kubectl exec varve-0 -c maintenance -- varve wal salvage /var/lib/varve --yes")
		o.follow("Start the broker again", "End the maintenance")
	})
	varve.run(t, "cluster", "status", "--wait=5m", "--min-brokers=3")
	o.follow("Replace two lost volumes")
	h.extend(t, varve)
	o.follow("Restore with the old logs", "Start the broker again", "End the maintenance")
	h.extend(t, varve)

	o.follow("Back up")
	t.Log("The CronJob runs on its schedule, with a token and credentials of its own.")
	o.run(`kubectl exec varve-0 -- varve token create backup --scope 'cluster:*' | kubectl create secret generic backup --from-file=token=/dev/stdin
		helm upgrade varve ./chart -f values.yaml --set 'backup.schedule=* * * * *,backup.to=s3://my-backups/second?region=eu-west-1' \
			--set backup.tokenSecretName=backup,backup.credentialsSecret=varve-s3
		until kubectl get jobs --no-headers | grep '^varve-backup-.* Complete'; do sleep 5; done`)
	copied := *h
	h.extend(t, varve)
	varve.run(t, "snapshot", "create")
	o.run("sed -i /^backup:/d values.yaml")
	o.follow("Remove the old cluster", "Restore from the bucket")
	o.replaces(0, func() { o.follow("Finish the restore") })
	h.extend(t, varve)

	o.run("sed -i s,my-bucket/varve,my-bucket/second, values.yaml")
	o.follow("Remove the old cluster", "Restore from a backup copy", "Finish the restore")

	t.Log("A restore into a running cluster fails, and leaves it its bucket.")
	o.run("helm upgrade varve ./chart -f values.yaml --set restore.enabled=true")
	command{"kubectl"}.await(t, "add --yes to confirm", "logs", "-l", "app.kubernetes.io/name=varve-restore")
	copied.extend(t, varve)
	varve.run(t, "snapshot", "create")

	t.Log("A drill restores into one broker without TLS, after a dry run.")
	o.run(`drill() {
			helm upgrade --install drill ./chart -f values.yaml --set replicas=1,catalog.members=1,insecure=true,restore.enabled=true "$@" \
				--set 'objects.url=s3://my-backups/drill?region=eu-west-1,restore.from=s3://my-bucket/second?region=eu-west-1'
		}
		drill --set restore.dryRun=true
		kubectl wait job -l app.kubernetes.io/instance=drill --for condition=complete --timeout 1h
		drill --set 'restore.include={logs/app},restore.deep=true,restore.acceptLoss=true' --wait --wait-for-jobs`)
	copied.extend(t, command{"kubectl", "exec", "-i", "drill-varve-0", "--", "varve"})
}

// operator runs commands in the directory that the manual describes.
type operator struct {
	t         *testing.T
	dir, page string
}

func newOperator(t *testing.T) operator {
	o := operator{t, t.TempDir(), command{"cat"}.run(t, "infra/docs/kubernetes.md")}
	clone, err := os.Getwd()
	check(t, err)
	check(t, os.Symlink(clone, o.dir+"/varve"))
	check(t, writeFiles(o.dir, map[string]string{
		"environment": fmt.Sprintf("AWS_ACCESS_KEY_ID=varve\nAWS_SECRET_ACCESS_KEY=password\nAWS_EC2_METADATA_DISABLED=true\nAWS_ENDPOINT_URL=http://%s:9000\n",
			o.run("kubectl get pod minio -o jsonpath={.status.podIP}")),
		// All pods share one small node. Without minReadySeconds, only the probes hold back an update.
		"values.yaml": `objects: {url: "s3://my-bucket/varve?region=eu-west-1", credentialsSecret: varve-s3}
antiAffinity: preferred
resources: {requests: {cpu: 300m, memory: 256Mi}}
minReadySeconds: 0
maintenance: {image: "` + busyboxImage + `"}
`}))
	return o
}

func (o operator) run(script string) string {
	o.t.Helper()
	out, err := command{"env", "-C", o.dir, "bash", "-eo", "pipefail", "-c"}.tryFor(4*patience, "", script) // A recipe has several waits.
	check(o.t, err)
	return strings.TrimSpace(out)
}

// follow runs the bash blocks under each heading.
func (o operator) follow(headings ...string) {
	o.t.Helper()
	for _, heading := range headings {
		o.t.Log(heading)
		_, section, _ := strings.Cut(o.page, "# "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n##")
		var blocks []string
		for _, match := range regexp.MustCompile("(?s)```bash\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
			blocks = append(blocks, match[1])
		}
		if len(blocks) == 0 {
			o.t.Fatalf("the manual has no recipe %q", heading)
		}
		o.run(strings.Join(blocks, " &&\n"))
	}
}

// replaces checks how many brokers run in a new container after a change.
func (o operator) replaces(want int, change func()) {
	o.t.Helper()
	const list = "kubectl get pod varve-0 varve-1 varve-2 -o 'jsonpath={..containerStatuses[0].containerID}'"
	before := o.run(list)
	change()
	got, after := 0, o.run(list)
	for id := range strings.FieldsSeq(before) {
		if !strings.Contains(after, id) {
			got++
		}
	}
	if got != want {
		o.t.Errorf("%d brokers were restarted, want %d", got, want)
	}
}
