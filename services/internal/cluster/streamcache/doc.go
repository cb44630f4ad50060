// Package streamcache resolves stream names. It caches the catalog's stream rows together with
// their effective settings, and creates streams and namespaces on first use where that is allowed.
//
// # Invariants
//
//   - A cached row is used for at most five seconds. This bounds how late a changed setting
//     takes effect. The identity of a stream does not depend on it: the shards of a deleted
//     stream are closed at once, and a broker reads a shard's row before it leads the shard.
//   - Rows are usually current sooner: the broker watches the catalog and calls [Cache.Changed].
//   - A pause of the process outdates the cached rows; see [Cache.NoteRunning].
//   - Only [Cache.GetHeld] returns an older row, and only while the catalog does not answer.
//   - A caller that names an incarnation never gets another one.
//
// # Locks
//
// The only lock is that of the cache, which is a leaf. It is not held during a request to the
// catalog or during [Options.Loaded].
package streamcache
