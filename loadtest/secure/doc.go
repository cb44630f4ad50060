// Package secure holds the tests of TLS on clusters of real processes. They follow the steps of
// infra/docs/tls.md while clients append and read, and package verify checks every record.
// They have the build tag system.
//
// Applications do not need this package; they use package sdk.
package secure
