package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// metricsOf returns the type and the label names of each metric in Prometheus's text format.
//
// The first release typed some counters, whose names end in _total, as gauges. That was corrected, so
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
