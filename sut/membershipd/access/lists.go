package access

import (
	"iter"
	"maps"
	"slices"
)

// This file provides the sorted iteration behind the control API's paginated lists. A client passes the last name of
// one page to get the next. The records come from the Index, a node's in-memory copy of the access rules.

// RolesAfter yields the roles whose names sort after name, in order.
func (x *Index) RolesAfter(name string) iter.Seq[StoredRole] {
	return valuesAfter(sortedKeys(x, &x.roleNames, &x.roles), name, x.Role)
}

// RoomsAfter yields the rooms whose names sort after name, in order and without their members.
func (x *Index) RoomsAfter(name string) iter.Seq[StoredRoom] {
	return valuesAfter(sortedKeys(x, &x.roomNames, &x.rooms), name, x.RoomRecord)
}

// DeletedAfter yields the keys of b's deleted records that sort after key, in order.
func (x *Index) DeletedAfter(b Bucket, key string) iter.Seq[string] {
	return valuesAfter(sortedKeys(x, &x.deletedKeys[b], &x.deleted[b]), key,
		func(key string) (string, bool) { return key, true })
}

// sortedKeys returns the keys of *records in order. It caches them in *sorted, so that the pages of a list share one
// sort. Both arguments point to fields of x, which may only be read under x.mu.
func sortedKeys[T any](x *Index, sorted *[]string, records *map[string]T) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if *sorted == nil {
		*sorted = slices.Sorted(maps.Keys(*records))
	}
	return *sorted
}

// invalidateSortedKeys invalidates the cached sorted keys of a bucket. The caller must hold x.mu.
func (x *Index) invalidateSortedKeys(b Bucket) {
	x.deletedKeys[b] = nil
	switch b {
	case Roles:
		x.roleNames = nil
	case Rooms:
		x.roomNames = nil
	default:
	}
}

// valuesAfter yields get(key) for each of the sorted keys that is greater than after. It skips keys that get no longer
// finds.
func valuesAfter[T any](keys []string, after string, get func(key string) (T, bool)) iter.Seq[T] {
	from, _ := slices.BinarySearch(keys, after+"\x00") // the smallest string greater than after
	return func(yield func(T) bool) {
		for _, key := range keys[from:] {
			if v, ok := get(key); ok && !yield(v) {
				return
			}
		}
	}
}
