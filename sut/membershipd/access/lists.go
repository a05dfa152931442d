package access

import (
	"iter"
	"maps"
	"slices"
)

// RolesAfter yields the roles that follow a name, in order.
func (x *Index) RolesAfter(name string) iter.Seq[StoredRole] {
	return following(sortedKeys(x, &x.roleNames, &x.roles), name, x.Role)
}

// RoomsAfter yields the rooms that follow a name, in order and without members.
func (x *Index) RoomsAfter(name string) iter.Seq[StoredRoom] {
	return following(sortedKeys(x, &x.roomNames, &x.rooms), name, x.RoomRecord)
}

// DeletedAfter yields the keys of the deleted records that follow a key, in order.
func (x *Index) DeletedAfter(b Bucket, key string) iter.Seq[string] {
	return following(sortedKeys(x, &x.deletedKeys[b], &x.deleted[b]), key,
		func(key string) (string, bool) { return key, true })
}

// sortedKeys sorts once for all pages of a list.
func sortedKeys[T any](x *Index, sorted *[]string, records *map[string]T) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if *sorted == nil {
		*sorted = slices.Sorted(maps.Keys(*records))
	}
	return *sorted
}

// outdate forgets the sorted keys of a bucket that changes.
func (x *Index) outdate(b Bucket) {
	x.deletedKeys[b] = nil
	switch b {
	case Roles:
		x.roleNames = nil
	case Rooms:
		x.roomNames = nil
	default:
	}
}

func following[T any](keys []string, after string, get func(key string) (T, bool)) iter.Seq[T] {
	from, _ := slices.BinarySearch(keys, after+"\x00")
	return func(yield func(T) bool) {
		for _, key := range keys[from:] {
			if v, ok := get(key); ok && !yield(v) {
				return
			}
		}
	}
}
