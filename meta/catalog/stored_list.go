package catalog

import (
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// Some lists in a stream's settings are stored as one JSON string. This file has what their codecs share.

// joinList returns the stored form of a list.
func joinList[T any](list []T, separator string, format func(T) string) string {
	texts := make([]string, len(list))
	for i, element := range list {
		texts[i] = format(element)
	}
	return strings.Join(texts, separator)
}

// splitList is the inverse of joinList. An empty text is a nil list.
func splitList[T any](text, separator string, parse func(string) (T, error)) ([]T, error) {
	if text == "" {
		return nil, nil
	}
	list := make([]T, 0, strings.Count(text, separator)+1)
	for part := range strings.SplitSeq(text, separator) {
		element, err := parse(part)
		if err != nil {
			return nil, err
		}
		list = append(list, element)
	}
	return list, nil
}

func formatMicros(t meta.Micros) string { return strconv.FormatInt(int64(t), 10) }

func parseMicros(text string) (meta.Micros, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	return meta.Micros(n), err
}
