package s3

import "strings"

// order checks that a listing makes progress. Stores agree on the order of the keys in
// one folder and on finishing a folder before they leave it, but not on the order of
// folders. It holds the names of the subfolders of each folder above the last key.
type order struct {
	path []openFolder // from the root down to the folder of the last key
}

type openFolder struct {
	name    string
	last    string // the last key in this folder; "" before the first
	visited map[string]struct{}
}

// next records a key. It returns false if the key does not follow the previous key of its
// folder, or if the listing has already left that folder.
func (o *order) next(key string) bool {
	if o.path == nil {
		o.path = []openFolder{{}}
	}
	depth := 0
	for name, rest, ok := strings.Cut(key, "/"); ok; name, rest, ok = strings.Cut(rest, "/") {
		if depth++; depth < len(o.path) && o.path[depth].name == name {
			continue
		}
		parent := &o.path[depth-1]
		if _, left := parent.visited[name]; left {
			return false
		}
		if parent.visited == nil {
			parent.visited = map[string]struct{}{}
		}
		parent.visited[strings.Clone(name)] = struct{}{}
		o.path = append(o.path[:depth], openFolder{name: name})
	}
	o.path = o.path[:depth+1]
	if key <= o.path[depth].last {
		return false
	}
	o.path[depth].last = key
	return true
}
