package catalog

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
)

// These names remain until their users have moved to the packages that declare them.
type (
	Revision      = meta.Revision
	LeaseID       = kvstore.LeaseID
	KV            = kvstore.KV
	KeyValue      = kvstore.KeyValue
	RangeRequest  = kvstore.RangeRequest
	Page          = kvstore.Page
	RangeComparer = kvstore.RangeComparer
	Compare       = kvstore.Compare
	Op            = kvstore.Op
	Transaction   = kvstore.Transaction
	Result        = kvstore.Result
	Watch         = kvstore.Watch
	Changes       = kvstore.Changes
	Event         = kvstore.Event
)

// So do these.
const (
	MaxOps          = kvstore.MaxOps
	MaxRequestBytes = kvstore.MaxRequestBytes
	MaxPage         = kvstore.MaxPage
	CompareMod      = kvstore.CompareMod
	CompareValue    = kvstore.CompareValue
	ComparePresent  = kvstore.ComparePresent
	CompareEmpty    = kvstore.CompareEmpty
)

// So do these.
var (
	ErrCompacted = kvstore.ErrCompacted
	ErrFuture    = kvstore.ErrFuture
	ErrLease     = kvstore.ErrLease
	ErrClosed    = kvstore.ErrClosed
)

// PagerInterval remains like the names above.
const PagerInterval = paged.PagerInterval

// ErrDamagedPage remains like the names above.
var ErrDamagedPage = paged.ErrDamagedPage

// So do these.
type (
	Pager        = paged.Pager
	PagerOptions = paged.PagerOptions
)
