//go:build system && linux

package secure

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

var (
	commandBlock   = regexp.MustCompile("(?ms)^```bash\n(.*?)^```$")
	printedCommand = regexp.MustCompile("[`\"](varve [^`\"]+)[`\"]")
	recipeHeading  = regexp.MustCompile(`(?m)^## \d+\. `)
)

func TestRecipesForBrokers(t *testing.T) {
	t.Parallel()
	o := deploy(t, cluster.Binary(t))
	o.useFeatures()
	o.follow("Add a broker")
	o.follow("Remove a broker")
	o.destroy("b4", "b2")
	o.follow("Replace a lost machine or disk")
	o.run(o.recipe("Add a broker"))
	o.follow("Replace a working broker")
	o.expect("varve cluster status", "3 members, tolerates 1 failure")
	o.stopLoad()
}

func TestRecipesForSecretsAndBackups(t *testing.T) {
	t.Parallel()
	releases := gotest.Releases()
	last := releases[len(releases)-1]
	o := deploy(t, must(t, func() (string, error) {
		return server.BuildCommit(t.Context(), "../../..", last.Commit, t.TempDir())
	}))
	o.expect("varve cluster status", fmt.Sprint("format level ", last.Level))
	o.usePackage(cluster.Binary(t))
	o.follow("Upgrade")
	o.expect("varve cluster status", "format level 6")
	o.follow("Renew the certificates")
	o.shell("cp certs/ca.crt old.crt; cp root-token old.token")
	o.follow("Rotate the CA")
	o.expect("! varve stream list --ca old.crt", "unknown authority")
	o.shell("rm root-token")
	o.follow("Recover the root token")
	o.shell("! varve token list --token-file old.token")
	o.follow("Back up")

	o.stopLoad()
	o.run(o.recipe("Back up"))
	o.destroy(o.names()...)
	o.useBucket("second")
	o.follow("Restore from a backup copy")

	o.stopLoad()
	o.shell("varve snapshot create")
	o.destroy(o.names()...)
	o.follow("Restore from the bucket")
	o.stopLoad()
	o.expect("varve read shop/orders --from start --token-file checkout.token", "hello")
}

func TestRecipesForDrillsAndMoves(t *testing.T) {
	t.Parallel()
	o := deploy(t, cluster.Binary(t))
	o.useFeatures()
	o.follow("Rehearse a restore")

	o.stopLoad()
	o.run(o.recipe("Move to new machines"))
	o.destroy("b1", "b2", "b3")
	o.follow("Restore from the bucket")
	o.stopLoad()
}

func TestRecipeForALostMajority(t *testing.T) {
	t.Parallel()
	o := deploy(t, cluster.Binary(t))
	o.useFeatures()
	o.stopLoad()
	o.shell("varve snapshot create") // Otherwise b1 may lack acknowledged records.
	o.destroy("b2", "b3")
	o.follow("Replace two lost machines")
	o.stopLoad()
}

func TestRecipesAreAllFollowed(t *testing.T) {
	source := readFile(t, "recipes_test.go")
	for title := range recipes(t) {
		if !strings.Contains(source, fmt.Sprintf("o.follow(%q)", title)) && !strings.Contains(source, fmt.Sprintf("o.run(o.recipe(%q))", title)) {
			t.Errorf("no test follows the recipe %q", title)
		}
	}
}

func readFile(t *testing.T, path string) string {
	return string(must(t, func() ([]byte, error) { return os.ReadFile(path) }))
}

// recipes returns the text of each recipe by its title.
func recipes(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, section := range recipeHeading.Split(readFile(t, "../../../infra/docs/recipes.md"), -1)[1:] {
		title, text, _ := strings.Cut(section, "\n")
		all[title] = text
	}
	return all
}

// operator runs the manual's commands while an application uses the cluster.
type operator struct {
	*machines
	roots   atomic.Pointer[x509.CertPool] // The CAs that the application trusts.
	load    *load                         // nil while the application is stopped
	earlier []*load
	uses    int // Counts the calls of useFeatures.
}

// deploy follows the deployment guide.
func deploy(t *testing.T, binary string) *operator {
	o := &operator{machines: newMachines(t)}
	o.usePackage(binary)
	o.run(readFile(t, "../../../infra/docs/deploying.md"))
	o.token = strings.TrimSpace(o.shell("varve token create load --scope all:shop 2> /dev/null"))
	o.startLoad()
	return o
}

func (o *operator) recipe(title string) string {
	text, ok := recipes(o.T)[title]
	if !ok {
		o.Fatalf("there is no recipe %q", title)
	}
	return text
}

// run runs the blocks of a text. After each, it runs the commands that were printed and that the text lacks.
func (o *operator) run(text string) {
	o.Helper()
	var done []string
	for _, block := range commandBlock.FindAllStringSubmatch(text, -1) {
		out := o.shell(block[1])
		o.roots.Store(o.trust().RootCAs)
		for _, printed := range printedCommand.FindAllStringSubmatch(out, -1) {
			if command := printed[1]; !slices.Contains(done, command) && !strings.Contains(text, "\n"+command) {
				o.Log("printed:", command)
				o.shell(command)
				done = append(done, command)
			}
		}
	}
}

// follow runs a recipe, and then shows that the cluster works without any one of its brokers.
func (o *operator) follow(title string) {
	o.Helper()
	o.Log(title)
	o.run(o.recipe(title))
	if o.uses > 0 {
		o.checkFeatures()
	}
	if o.load == nil {
		o.startLoad()
	}
	names := o.names()
	for _, name := range names {
		o.systemctl("disable", name)
		o.progress(o.load)
		o.shell("varve stream create shop/probe; varve stream delete shop/probe --yes")
		o.systemctl("enable", name)
		if status := o.shell(fmt.Sprint("varve cluster status --wait 2m --min-brokers ", len(names))); strings.Contains(status, "to do") {
			o.Fatalf("steps are left:\n%s", status)
		}
	}
	o.useFeatures()
}

func (o *operator) expect(command, want string) {
	o.Helper()
	if out := o.shell(command); !strings.Contains(out, want) {
		o.Errorf("%s printed\n%swant %q", command, out, want)
	}
}

func (o *operator) client() *sdk.Client {
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: o.roots.Load()})
		return err
	}}
	servers := fmt.Sprintf("https://%s,https://%s,https://%s", o.address("b1"), o.address("b2"), o.address("b3"))
	c := must(o, func() (*sdk.Client, error) {
		return sdk.Dial(servers, sdk.Options{TLS: config, Token: o.token, MaxBackoff: 500 * time.Millisecond})
	})
	o.Cleanup(func() { _ = c.Close() }) // A load has checked each of its records.
	return c
}

func (o *operator) startLoad() {
	o.load = startSizedLoad(o.T, o.client(), fmt.Sprint("shop/load-", len(o.earlier)), 200)
}

// stopLoad stops the application, and verifies every record that it has ever had acknowledged.
func (o *operator) stopLoad() {
	o.load.stop()
	o.earlier, o.load = append(o.earlier, o.load), nil
	for _, l := range o.earlier {
		l.verify(o.client())
	}
}
