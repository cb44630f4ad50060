// Package minio is the pinned MinIO server, as package store runs it. It is never linked:
// its licence is the AGPL, and its project is archived.
//
// Applications do not need this package; they use package sdk.
package minio
