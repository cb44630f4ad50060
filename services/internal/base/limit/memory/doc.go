// Package memory divides the memory limit of a broker among everything that uses it. No other package
// computes a fraction of that limit.
//
// The [Table] has one row for each [Use]. A row has a share, and the shares together fit into the limit.
// It also has a maximum, up to which it may borrow what the other rows do not use. The maximums together
// do not fit, so the [Controller] decides at each moment how much a row may hold. The users of a row
// charge its [Account] before they allocate.
//
// When memory becomes short, the rows give it back in this order:
//
//  1. A cache drops entries.
//  2. Work in flight waits or is throttled. A row that holds nothing admits one piece of work of any size,
//     so a shortage makes nothing impossible.
//  3. Stored state stops growing. State that exists is always loaded.
//
// What no account is charged for, such as the catalog, the shards and the connections, is measured on the heap
// by [Controller.Step], and reduces what the other rows may hold.
//
// Each account has one mutex, which is a leaf.
package memory
