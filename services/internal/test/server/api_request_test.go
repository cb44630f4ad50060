package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestFromStartFalseReadsFromTheTail(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("n/s", 1)[0], "a")
		for _, fromStart := range []bool{true, false} {
			status, body := c.Any().CallJSON("StreamService/Read", fmt.Sprintf(`{"stream":"n/s","fromStart":%t}`, fromStart))
			if status != http.StatusOK || strings.Contains(body, "records") != fromStart {
				t.Errorf("fromStart %t returns %d %s, want records only with true", fromStart, status, body)
			}
		}
	})
}

func TestAnExpectedOffsetNeedsAShardOrAKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 2)
		for record, want := range map[string]int{`{"value":"YQ=="}`: http.StatusBadRequest, `{"key":"YQ=="}`: http.StatusOK} {
			status, body := c.Any().CallJSON("StreamService/Append", `{"stream":"n/s","expectedOffset":0,"records":[`+record+`]}`)
			if status != want || status != http.StatusOK && !strings.Contains(body, "must name its shard") {
				t.Errorf("the append of %s returns %d %s, want %d", record, status, body, want)
			}
		}
	})
}

func TestAnIdleShardIsArchivedWithoutTheCatalog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(_ *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		p := c.Any().SDK().Producer("n/s", sdk.ProducerOptions{Ack: sdk.AckArchive})
		_, err := p.Append(c.Context(), sdk.Record{})
		c.Must(err)
		c.Advance(15 * time.Second)
		defer c.CatalogOutage()()
		_, err = p.Append(c.Context(), sdk.Record{})
		c.Must(err)
	})
}
