package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestARevocationPausesItsWorkWithoutTheBucket(t *testing.T) {
	options := nodetest.Options{Tokens: true, Flags: []string{"--push-allow=127.0.0.1"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		root := c.SDK(sdk.Options{})
		c.Create("shop/orders", 1)
		token, err := root.CreateToken(t.Context(), "stolen", []string{"all:shop"}, 0)
		c.Must(err)
		thief := c.SDK(sdk.Options{Token: token.GetSecret()})
		_, err = thief.CreateFeed(t.Context(), "shop/leak", []string{"o*"})
		c.Must(err)
		_, err = thief.Queue("shop/orders", "hook").ConfigurePush(t.Context(), sdk.PushOptions{URL: "http://127.0.0.1:9/"})
		c.Must(err)

		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		r := remote{wait: 30 * time.Second}

		end := c.BucketOutage()
		err = r.revokeToken(cmd, root, "stolen", true)
		if err == nil || !strings.Contains(err.Error(), "a restore could undo it") {
			t.Errorf("the revocation returns %v without the bucket, want that it is not recorded", err)
		}
		for _, want := range []string{"paused feed shop/leak\n", "paused push hook on shop/orders\n"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the output is %q with the error %v, want %q", out.String(), err, want)
			}
		}
		end()
		c.Must(r.revokeToken(cmd, root, "stolen", true))
	})
}
