package run

import (
	"net/url"
	"os"
	"regexp"
	"strings"
)

// BucketURL returns a bucket's URL as an operator wrote it, with the path of a dir: URL
// escaped where it was evidently meant literally: it has a '#', a '?' that starts no option,
// or a '%' that starts no escape, or only the literal path exists.
func BucketURL(text string) string {
	path, ok := strings.CutPrefix(text, "dir:")
	if !ok || strings.HasPrefix(path, "//") && !strings.HasPrefix(path, "///") {
		return text
	}
	scheme := text[:len(text)-len(strings.TrimPrefix(path, "//"))]
	path = text[len(scheme):]
	decoded, err := url.PathUnescape(path)
	hasOption, _ := regexp.MatchString(`\?[a-z-]+=`, path) // the pattern is valid
	literal := err != nil || strings.ContainsAny(path, "#?") && !hasOption
	if literal || (decoded != path || hasOption) && exists(path) && (hasOption || !exists(decoded)) {
		return scheme + (&url.URL{Path: path}).EscapedPath()
	}
	return text
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
