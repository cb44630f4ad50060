package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// answer is an HTTP response.
type answer struct {
	Status int
	Header http.Header
	Body   string
}

// request sends "METHOD PATH [Header:value]... [< BODY]" to the first server.
func (c cli) request(ctx context.Context, line string) (answer, error) {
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

// routes returns requests for the HTTP routes of a release. They use the namespace app.
func routes(b builds) ([]string, error) {
	lines := []string{"GET /healthz", "GET /metrics", "POST /grpc.health.v1.Health/Check Content-Type:application/json < {}"}
	if b.Level >= 2 {
		const url, text = " /v1/stream/app/http", " Content-Type:text/plain"
		lines = append(lines, "GET /", "GET /readyz",
			"PUT"+url+text+" Stream-TTL:3600 < a",
			"PUT"+url+" Content-Type:application/json",
			"POST"+url+text+" Producer-Id:p Producer-Epoch:1 Producer-Seq:0 < b",
			"POST"+url+text+" Producer-Id:p Producer-Epoch:0 Producer-Seq:0 < fenced",
			"POST"+url+text+" Producer-Id:p Producer-Epoch:1 Producer-Seq:5 < gap",
			"GET"+url+"?offset=-1&live=long-poll",
			"POST"+url+text+" Stream-Closed:true < c",
			"POST"+url+text+" < closed",
			"HEAD"+url, "GET"+url, "GET"+url+"?format=records", "GET"+url+"?offset=-1&live=sse",
			"DELETE"+url, "GET"+url+"?offset=-1")
	}
	files, err := filepath.Glob(filepath.Join(b.source, "sdk/proto/varve/v1/varvev1connect/*.go"))
	if err != nil || len(files) == 0 {
		return nil, errors.Join(err, errors.New("the release's RPCs were not found"))
	}
	procedure := regexp.MustCompile(`Procedure = "(/[^"]+)"`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, m := range procedure.FindAllStringSubmatch(string(text), -1) {
			lines = append(lines, "PUT "+m[1]) // The wrong method runs nothing, but only a missing RPC gets 404.
		}
	}
	return lines, nil
}

// recordRoutes notes the status of each route, and the names of the stream protocol's headers.
func (t *transcript) recordRoutes(ctx context.Context, b builds, c cli) error {
	lines, err := routes(b)
	if err != nil {
		return err
	}
	for _, line := range lines {
		a, err := c.request(ctx, line)
		if err != nil {
			return err
		}
		t.commands[line+": the status"] = fmt.Sprint(a.Status)
		for name := range a.Header {
			if strings.HasPrefix(name, "Stream-") || strings.HasPrefix(name, "Producer-") {
				t.commands[line+": "+name] = "a header"
			}
		}
	}
	return nil
}
