// Package witness reads a bucket for checks, with code that the service never runs:
// minio-go for S3, plain files for a directory. So what it sees does not hang on what the
// service's own client believes.
//
// Only the way to an S3 store is shared with the server: endpoint, region, credentials,
// trusted certificates and retries. A check therefore reaches the same bucket as the server
// does. Removing objects is not part of a check, and uses the server's client.
//
// Applications do not need this package; they use package sdk.
package witness
