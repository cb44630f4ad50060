package access

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestPrincipalNeverPrintsItsToken(t *testing.T) {
	p := Bearer("hunter2")
	var out bytes.Buffer
	fmt.Fprintf(&out, "%v %+v %#v %s %q %+v", p, p, p, p, &p, struct{ P Principal }{p})
	slog.New(slog.NewTextHandler(&out, nil)).Info("call", "principal", p)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("call", "principal", p)
	if strings.Contains(out.String(), p.Token()) {
		t.Errorf("the output contains the token: %s", &out)
	}
}
