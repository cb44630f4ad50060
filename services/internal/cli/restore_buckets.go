//go:build unix

package cli

import (
	"cmp"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering/bucket"
)

// checkRestoreBuckets refuses the combinations with which a drill would change the bucket that it reads.
// Objects and into may be empty.
func checkRestoreBuckets(warnings io.Writer, from, objects, into string) error {
	for flag, url := range map[string]string{"from": from, "objects": objects, "into": into} {
		if _, err := bucket.ParseLocation(run.BucketURL(url)); url != "" && err != nil {
			return usage("--%s: %w", flag, err)
		}
	}
	source, own, target := bucketPlace(from), bucketPlace(objects), bucketPlace(into)
	switch {
	case into == "" && objects != "" && own != source:
		return usage("--from is %s, but --objects, VARVE_OBJECTS or the configuration file names %s. "+
			"To copy into that bucket and leave the old cluster alone, add --into '%[2]s'. To take the old cluster's bucket over, set --objects to it", from, objects)
	case into == "":
	case strings.HasPrefix(target, source) || strings.HasPrefix(source, target):
		return usage("--into %s overlaps %s, from which the restore reads: give it another bucket, or a prefix beside that one", into, from)
	case objects != "" && own != target:
		warnf(warnings, "--objects %s has no effect on the new cluster, which uses --into: start its brokers with --objects '%s'", objects, into)
	}
	return nil
}

// bucketPlace returns the same text for all spellings of a valid URL. It begins with that of any bucket that contains it.
func bucketPlace(url string) string {
	at, _ := bucket.ParseLocation(run.BucketURL(url))
	if at.Scheme == "dir" {
		absolute, _ := filepath.Abs(at.Path) // Without a working directory, the bucket cannot be opened either.
		return path.Join("dir", resolveLinks(absolute)) + "/"
	}
	endpoint := parseURL(strings.ToLower(cmp.Or(at.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))))
	host, port := endpoint.Hostname(), endpoint.Port()
	if host == "localhost" {
		host = "127.0.0.1"
	} else if strings.HasPrefix(host, "s3.") && strings.HasSuffix(host, ".amazonaws.com") {
		host = ""
	}
	if port == "80" || port == "443" {
		port = ""
	}
	return path.Join("s3", host+":"+port, at.Bucket, at.Prefix) + "/"
}

// resolveLinks follows the symbolic links in the part of a path that exists.
func resolveLinks(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil || filepath.Dir(name) == name {
		return resolved
	}
	return filepath.Join(resolveLinks(filepath.Dir(name)), filepath.Base(name))
}
