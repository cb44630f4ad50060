package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// answer is an HTTP response.
type answer struct {
	Status int
	Header http.Header
	Body   string
}

// request sends "METHOD PATH [Header:value]... [< BODY]" to the first server. As a client would, it
// repeats a request that is answered with 503, for example because its shard is entering hibernation.
func (c cli) request(ctx context.Context, line string) (a answer, err error) {
	unavailable := eventually(ctx, func() error {
		a, err = c.requestOnce(ctx, line)
		if a.Status == http.StatusServiceUnavailable {
			return fmt.Errorf("%s: status %d\n%s", line, a.Status, a.Body)
		}
		return nil
	})
	return a, errors.Join(err, unavailable)
}

func (c cli) requestOnce(ctx context.Context, line string) (answer, error) {
	line, body, _ := strings.Cut(line, " < ")
	words := strings.Fields(line)
	address, _, _ := strings.Cut(c.servers, ",")
	request, err := http.NewRequestWithContext(ctx, words[0], "http://"+address+words[1], strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	request.Close = true // The server may be replaced before the next request.
	for _, header := range words[2:] {
		name, value, _ := strings.Cut(header, ":")
		request.Header.Set(name, value)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return answer{}, err
	}
	text, err := io.ReadAll(response.Body)
	return answer{response.StatusCode, response.Header, string(text)}, errors.Join(err, response.Body.Close())
}

// answers returns nil if a request gets the given status.
func (c cli) answers(ctx context.Context, line string, status int) error {
	a, err := c.request(ctx, line)
	if err == nil && a.Status != status {
		err = fmt.Errorf("%s: status %d, want %d\n%s", line, a.Status, status, a.Body)
	}
	return err
}
