//go:build deploy && system

package deploy_test

import (
	"debug/elf"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/deploy"
)

func TestArchiveHoldsAStaticBinary(t *testing.T) {
	t.Parallel()
	if sums := (command{"env", "-C", work("dist"), "sha256sum"}).run(t, "--check", "--strict", "SHA256SUMS"); strings.Count(sums, ": OK") != 2 {
		t.Errorf("the checksums cover %q, want the archive and the package", sums)
	}
	name, dir := "varve_"+testVersion+"_linux_"+runtime.GOARCH, t.TempDir()
	command{"tar"}.run(t, "-C", dir, "-xzf", work("dist", name+".tar.gz"))
	binary := filepath.Join(dir, name, "varve")
	command{binary}.await(t, "varve version v"+testVersion, "version")
	command{"grep"}.run(t, "-q", "go.etcd.io/etcd/server/v3: LICENSE", filepath.Join(dir, name, "THIRD-PARTY-NOTICES"))
	file, err := elf.Open(binary)
	check(t, err)
	defer func() { _ = file.Close() }()
	if slices.ContainsFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		t.Error("the binary needs a dynamic linker, want a static one")
	}
}

func TestBadBuildOptionsAreRefused(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"latest", "1.2", "1.2.3 -X", "../1.2.3"} {
		if _, err := deploy.NewRelease(t.Context(), version); err == nil {
			t.Errorf("version %q was accepted", version)
		}
	}
	if err := (deploy.Release{}).StageImage(t.Context(), "riscv64", "", t.TempDir()); err == nil {
		t.Error("an unknown architecture was accepted")
	}
	if err := (deploy.Release{}).StageImage(t.Context(), runtime.GOARCH, "LICENSE", t.TempDir()); err == nil {
		t.Error("CA roots without a certificate were accepted")
	}
}

// The package is installed on overlays of the system's directories, so the machine is not changed.
func TestDebianPackageRunsAndKeepsItsData(t *testing.T) {
	t.Parallel()
	const script = `
		mount -t tmpfs tmpfs "$1"
		for dir in etc usr var; do
			mkdir "$1/$dir" "$1/$dir.work"
			mount -t overlay -o "lowerdir=/$dir,upperdir=$1/$dir,workdir=$1/$dir.work" overlay "/$dir"
		done
		PATH=/usr/sbin:/usr/bin:/sbin:/bin
		unit=/lib/systemd/system/varve.service
		set -x

		dpkg --install "$0"
		test "$(dpkg-deb --field "$0" Version)" = 1.2.3~rc.1
		test "$(stat -c '%U %a' /var/lib/varve /etc/varve/environment | xargs)" = "varve 700 root 600"
		test -z "$(systemd-analyze verify $unit 2>&1 | grep varve)"
		systemd-analyze security --offline=true --threshold=20 $unit >/dev/null

		start() {
			setpriv --reuid varve --regid varve --clear-groups --no-new-privs $(sed -n 's/^ExecStart=//p' $unit) &
			until varve probe; do kill -0 $!; sleep 0.5; done
		}
		start
		varve namespace create logs
		varve stream create logs/app
		echo kept | varve append logs/app
		kill $! && wait $!

		echo 'wal-budget: 2GiB' >>/etc/varve/varve.yaml
		dpkg --install "$0"
		grep -q 2GiB /etc/varve/varve.yaml
		dpkg --purge varve
		test ! -e /usr/bin/varve
		test ! -e /etc/varve/varve.yaml

		dpkg --install "$0"
		start
		test "$(varve read logs/app --from start)" = kept
		kill $! && wait $!`
	// The package's own network and process namespaces keep a failed run from disturbing other tests.
	isolated := command{"unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-ec"}
	deb := work("dist", "varve_"+testVersion+"_"+runtime.GOARCH+".deb")
	_, err := os.Stat(deb)
	check(t, err)
	isolated.run(t, "ip link set lo up"+script, deb, t.TempDir())
}
