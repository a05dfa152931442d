// Package powerfs keeps code that was written for release 5da7d72 compiling. Its contents have moved.
//
// Deprecated: use sut/cluster/powerfs.
package powerfs

import "github.com/unibus/unibus/sut/cluster/powerfs"

// Attr has moved.
//
// Deprecated: use [powerfs.Attr].
type Attr = powerfs.Attr

// Change has moved.
//
// Deprecated: use [powerfs.Change].
type Change = powerfs.Change

// Entry has moved.
//
// Deprecated: use [powerfs.Entry].
type Entry = powerfs.Entry

// FS has moved.
//
// Deprecated: use [powerfs.FS].
type FS = powerfs.FS

// Handle has moved.
//
// Deprecated: use [powerfs.Handle].
type Handle = powerfs.Handle

// Op has moved.
//
// Deprecated: use [powerfs.Op].
type Op = powerfs.Op

// OpRead has moved.
//
// Deprecated: use [powerfs.OpRead].
const OpRead = powerfs.OpRead

// OpSync has moved.
//
// Deprecated: use [powerfs.OpSync].
const OpSync = powerfs.OpSync

// Owner has moved.
//
// Deprecated: use [powerfs.Owner].
type Owner = powerfs.Owner

// PageSize has moved.
//
// Deprecated: use [powerfs.PageSize].
const PageSize = powerfs.PageSize

// RootIno has moved.
//
// Deprecated: use [powerfs.RootIno].
const RootIno = powerfs.RootIno
