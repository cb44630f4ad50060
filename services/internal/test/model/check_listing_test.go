package model

import (
	"slices"
	"strings"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// checkQueueList checks that the list of the streams with queues lacks none, and has no deleted stream.
func (r *run) checkQueueList(namespace string) {
	listed := call[v1.ListQueueStreamsResponse](r, &v1.ListQueueStreamsRequest{Namespace: namespace}).GetStreams()
	others := slices.Clone(listed)
	for _, s := range r.list(namespace + "/") {
		if (len(s.queues) > 0 || hasPush(s)) && !slices.Contains(listed, s.name) {
			fail("the streams with queues are %v, want also %s", listed, s.name)
		}
		others = slices.DeleteFunc(others, func(name string) bool { return name == s.name })
	}
	if len(others) > 0 {
		fail("the streams with queues include %v, which do not exist", others)
	}
}

// streamsInFolder returns the streams that are found by opening a folder and all folders in it.
func (r *run) streamsInFolder(folder string) (names []string) {
	for _, entry := range call[v1.ListFolderResponse](r, &v1.ListFolderRequest{Prefix: folder}).GetEntries() {
		if strings.HasSuffix(entry.GetName(), "/") {
			names = append(names, r.streamsInFolder(entry.GetName())...)
		} else {
			names = append(names, entry.GetName())
		}
	}
	return names
}
