package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// get returns the body of a server's HTTP route, which must answer 200.
func get(ctx context.Context, address, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s", path, response.Status)
	}
	return string(body), err
}

// metricsOf returns the type and the label names of each metric in Prometheus's text format.
//
// The release typed some counters, whose names end in _total, as gauges. That was corrected, so
// they count as counters if old is set.
func metricsOf(text string, old bool) surface {
	s, label := surface{}, regexp.MustCompile(`[{,](\w+)="(?:[^"\\]|\\.)*"`)
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case len(words) == 4 && words[1] == "TYPE":
			name, kind := words[2], words[3]
			if old && kind == "gauge" && strings.HasSuffix(name, "_total") {
				kind = "counter"
			}
			s["metric "+name] = "a " + kind
		case len(words) >= 2 && words[0] != "#":
			var labels []string
			for _, match := range label.FindAllStringSubmatch(line, -1) {
				labels = append(labels, match[1])
			}
			slices.Sort(labels)
			name, _, _ := strings.Cut(words[0], "{")
			s["series "+name] = fmt.Sprint("labelled ", labels)
		}
	}
	return s
}
