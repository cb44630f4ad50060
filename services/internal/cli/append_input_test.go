package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestInputThatEndsJustBeforeASignalIsIncomplete(t *testing.T) {
	for name, c := range map[string]struct {
		input string
		want  error
	}{
		"within a line":   {strings.Repeat("x", pipeBlock), context.Canceled},
		"after a newline": {strings.Repeat("x", pipeBlock) + "\n", nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(signalDelay/2, cancel).Stop()
			_, err := io.ReadAll(&inputSource{Reader: strings.NewReader(c.input), ctx: ctx, isPipe: true})
			if err != c.want {
				t.Errorf("input that ends %s: error = %v, want %v", name, err, c.want)
			}
		})
	}
}
