package check

import (
	"slices"
	"strings"
)

// This file has the oracle's rules for the grants of applications.

func levelOrManage(have, level string) bool { return have == level || have == "manage" }

// onStream returns the role's access to a stream. To write objects is to manage their stream.
func (r RoleRecord) onStream(name string) string {
	if bucket, ok := strings.CutPrefix(name, "KV_"); ok && r.Buckets[bucket] != "" {
		return r.Buckets[bucket]
	}
	store, ok := strings.CutPrefix(name, "OBJ_")
	switch {
	case !ok || r.ObjectStores[store] == "":
		return r.Streams[name]
	case r.ObjectStores[store] == "write":
		return "manage"
	}
	return "read"
}

func (r RoleRecord) sees(object string) bool {
	stream, listed := strings.CutSuffix(object, " listed")
	return r.onStream(stream) != "" && (r.ListStreams || !listed)
}

func (r RoleRecord) manages(object string) bool {
	verb, name, _ := strings.Cut(object, " ")
	if stream, _, _ := strings.Cut(name, "/"); verb == "pause" {
		return r.Streams[stream] == "manage" || slices.Contains(r.Consumers, name)
	}
	return verb == "purge" && r.onStream(name) == "manage"
}

func (r RoleRecord) publishes() []string {
	all := slices.Clip(r.Publish)
	for store, level := range r.ObjectStores {
		if level == "write" {
			all = append(all, "$O."+store+".>")
		}
	}
	if r.Discover {
		all = append(all, "$SRV.>")
	}
	return all
}

func (r RoleRecord) subscribes() []string {
	all := slices.Clip(r.Subscribe)
	for _, name := range r.Services {
		all = append(all, "$SRV.*", "$SRV.*."+name, "$SRV.*."+name+".*")
	}
	return all
}
