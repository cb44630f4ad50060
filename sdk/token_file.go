package sdk

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/textfile"
)

// TokenFile returns an [Options.TokenSource] for a file whose content is replaced from time to time, such as
// the token of a Kubernetes service account. It reads the file at most once a second, and keeps the last
// token while the file is missing or empty. The file may begin with a byte order mark, and may then be in UTF-16.
func TokenFile(path string) func(context.Context) (string, error) {
	var mu sync.Mutex
	var token string
	var read time.Time
	return func(context.Context) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if token != "" && time.Since(read) < time.Second {
			return token, nil
		}
		read = time.Now()
		data, err := textfile.Read(path)
		switch text := strings.TrimSpace(string(data)); {
		case err == nil && text != "":
			token = text
		case token != "":
		case err != nil:
			return "", fmt.Errorf("%w: %w", ErrUnauthenticated, err)
		default:
			return "", fmt.Errorf("%w: %s is empty", ErrUnauthenticated, path)
		}
		return token, nil
	}
}
